package kafkaclient

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// ranIsolated runs the test again in a network that has only loopback, so that AWS's library can reach nothing else.
// There it returns false.
func ranIsolated(t *testing.T) bool {
	t.Helper()
	const marker = "TEST_ONLY_LOOPBACK"
	if os.Getenv(marker) != "" {
		return false
	}

	testenv.Needs(t, "unshare")
	t.Parallel()
	args := []string{"--net", "sh", "-c", `PATH=$PATH:/usr/sbin ip link set lo up && exec "$@"`, "sh", os.Args[0],
		"-test.v", "-test.run=^" + t.Name() + "$"}
	if os.Geteuid() != 0 {
		args = slices.Insert(args, 0, "--map-root-user")
	}

	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = append(os.Environ(), marker+"=1")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("isolated run: got %v, want a pass\n%s", err, out)
	}
	return true
}

// iamLogin returns a login that has only the given variables of AWS, and can reach neither AWS nor a metadata service.
func iamLogin(t *testing.T, env map[string]string) sasl.Mechanism {
	t.Helper()
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}

	resolver := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = resolver })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("this test looks up no names")
	}}
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	nothing := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(nothing.Close)

	for _, service := range []string{"", "_STS", "_SSO", "_SSO_OIDC", "_SIGNIN"} {
		t.Setenv("AWS_ENDPOINT_URL"+service, nothing.URL)
	}

	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", nothing.URL)
	for name, value := range env {
		t.Setenv(name, value)
	}

	login, err := (&SASL{Mechanism: oauthBearer, AWSRegion: "eu-west-1"}).newMechanism()
	if err != nil {
		t.Fatal(err)
	}
	return login
}

// signedURL logs in, and returns the URL that the token stands for.
func signedURL(t *testing.T, login sasl.Mechanism) string {
	t.Helper()
	_, message, err := login.Authenticate(t.Context(), "broker")
	if err != nil {
		t.Fatal(err)
	}
	_, token, _ := strings.Cut(strings.TrimRight(string(message), "\x01"), "Bearer ")
	address, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		t.Fatal(err)
	}
	return string(address)
}

func TestIAMWithAKey(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	got := signedURL(t, iamLogin(t, map[string]string{
		"AWS_ACCESS_KEY_ID":     "AKIAEXAMPLE",
		"AWS_SECRET_ACCESS_KEY": "s3cret",
		"AWS_REGION":            "us-east-1",
	}))
	if !strings.HasPrefix(got, "https://kafka.eu-west-1.amazonaws.com/") ||
		!strings.Contains(got, "Credential=AKIAEXAMPLE%2F") || strings.Contains(got, "s3cret") {
		t.Errorf("signed URL: got %s, want eu-west-1 and the key id, without the secret", got)
	}
}

// A pod has the token of its service account, and exchanges it for credentials that expire.
func TestIAMWithARole(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	var issued atomic.Int32
	lifetimes := []time.Duration{time.Minute, time.Hour, time.Hour}
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.FormValue("RoleSessionName") != roleSession || q.FormValue("WebIdentityToken") != "of-the-pod" {
			t.Errorf("STS request: got %v, want ackproxy's session name and the pod's token", q.Form)
		}
		n := issued.Add(1)
		fmt.Fprintf(w,
			`<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>ASIA%d</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, n,
			time.Now().Add(lifetimes[n-1]).UTC().Format(time.RFC3339))
	}))
	defer sts.Close()

	login := iamLogin(t, map[string]string{
		"AWS_ROLE_ARN":                "arn:aws:iam::000000000000:role/dlq",
		"AWS_WEB_IDENTITY_TOKEN_FILE": writeFile(t, "of-the-pod"),
		"AWS_ENDPOINT_URL_STS":        sts.URL,
	})

	if issued.Load() != 0 {
		t.Error("credentials were fetched before the first login")
	}

	for _, key := range []string{"ASIA1", "ASIA2", "ASIA2"} { // the first ones are about to expire
		if got := signedURL(t, login); !strings.Contains(got, "Credential="+key+"%2F") {
			t.Errorf("want %s in %s", key, got)
		}
	}
}

func TestIAMMistakes(t *testing.T) {
	if ranIsolated(t) {
		return
	}
	if _, _, err := iamLogin(t, nil).Authenticate(t.Context(), "broker"); !errors.Is(err, ErrToken) ||
		!strings.Contains(err.Error(), "give the pod or machine a role") {
		t.Errorf("without credentials: got %v, want ErrToken with a hint about a role", err)
	}

	for _, region := range []string{"eu-west-1a", "example.com/", "EU"} {
		if _, err := (&SASL{Mechanism: oauthBearer,
			AWSRegion: region}).newMechanism(); !strings.Contains(fmt.Sprint(err), "aws_region") {
			t.Errorf("region %s: got %v, want an error about aws_region", region, err)
		}
	}

	t.Setenv("AWS_PROFILE", "missing")
	if _, err := (&SASL{
		Mechanism: oauthBearer,
		AWSRegion: "eu-west-1",
	}).newMechanism(); !strings.Contains(fmt.Sprint(err), "missing") {
		t.Errorf("with a wrong profile: got %v, want an error that names it", err)
	}
}

func TestIAMNeedsTLS(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	iamLogin(t, map[string]string{"AWS_ACCESS_KEY_ID": "AKIAEXAMPLE", "AWS_SECRET_ACCESS_KEY": "s3cret"})
	login := &SASL{Mechanism: oauthBearer, AWSRegion: "eu-west-1"}
	for name, c := range map[string]Cluster{
		"plain":          {SASL: login, Bootstrap: []string{"k:1"}},
		"plain upstream": Cluster{SASL: login}.Resolve(&Upstream{Bootstrap: []string{"k:1"}}),
		"own TLS":        {SASL: login, Bootstrap: []string{"k:1"}, TLS: &TLS{}},
		"scheme":         {SASL: login, Bootstrap: []string{"SASL_SSL://k:1"}},
		"upstream's TLS": Cluster{SASL: login}.Resolve(&Upstream{Bootstrap: []string{"k:1"}, TLS: &TLS{}}),
	} {
		if _, err := c.Options(""); strings.Contains(fmt.Sprint(err), "needs TLS") != strings.HasPrefix(name, "plain") {
			t.Errorf("%s: got %v, want \"needs TLS\" only for plaintext", name, err)
		}
	}
}

// hangsOnce returns the address of a server that leaves its first request unanswered.
func hangsOnce(t *testing.T, contentType, answer string) string {
	var asked atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !asked.Swap(true) {
			<-t.Context().Done()
		}
		w.Header().Set("Content-Type", contentType)
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func recovers(t *testing.T, login sasl.Mechanism) {
	t.Helper()
	if _, _, err := login.Authenticate(t.Context(), "broker"); !errors.Is(err, ErrToken) {
		t.Fatalf("while the source hangs: got %v, want ErrToken", err)
	}
	signedURL(t, login)
}

func TestIAMAfterSTSHangs(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	sts := hangsOnce(t, "text/xml",
		`<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>ASIA1</AccessKeyId>
		<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>
		</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`)

	recovers(t, iamLogin(t, map[string]string{
		"AWS_ROLE_ARN":                "arn:aws:iam::000000000000:role/dlq",
		"AWS_WEB_IDENTITY_TOKEN_FILE": writeFile(t, "pod"),
		"AWS_ENDPOINT_URL_STS":        sts,
	}))
}

func TestIAMAfterTheContainerEndpointHangs(t *testing.T) {
	if ranIsolated(t) {
		return
	}
	agent := hangsOnce(t, "application/json",
		`{"AccessKeyId":"ASIA1","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}`)
	recovers(t, iamLogin(t, map[string]string{"AWS_CONTAINER_CREDENTIALS_FULL_URI": agent}))
}

func TestIAMWithANewKeyInTheFile(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	const profile = "[default]\naws_secret_access_key=s\naws_access_key_id="
	file := writeFile(t, profile+"AKIAOLD")
	login := iamLogin(t, map[string]string{"AWS_SHARED_CREDENTIALS_FILE": file})
	signedURL(t, login)

	if err := os.WriteFile(file, []byte(profile+"AKIANEW"), 0o600); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a login with the new key", func() bool {
		return strings.Contains(signedURL(t, login), "AKIANEW")
	})
}
