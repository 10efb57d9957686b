package kafkaclient

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient/clientprops"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// clusterOfProperties returns the cluster that a properties file describes, and the file's path.
func clusterOfProperties(t *testing.T, broker, text string) (Cluster, string) {
	t.Helper()
	path := writeFile(t, text)
	file, mistakes, _ := clientprops.Parse(path, []byte(text), clientprops.Overrides{})
	if len(mistakes) > 0 {
		t.Fatal(mistakes[0])
	}

	up := &Upstream{Bootstrap: []string{broker}}
	SetDefaults(up, []Defaults{{Bootstrap: up.Bootstrap, Properties: file}})
	return Cluster{}.Resolve(up), path
}

func mechanismOf(t *testing.T, cluster Cluster) sasl.Mechanism {
	t.Helper()
	mechanism, err := cluster.SASL.newMechanism()
	if err != nil {
		t.Fatal(err)
	}
	return mechanism
}

func TestOAuthFromProperties(t *testing.T) {
	// The token repeats the request, and has no lifetime, so each authentication asks again.
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		id, secret, _ := q.BasicAuth()
		if q.URL.Path == "/moved" {
			http.Redirect(w, q, "/", http.StatusTemporaryRedirect)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":"%s,%s,%s,%s"}`, q.URL.Path, id, secret, q.FormValue("scope"))
	}))
	defer server.Close()

	ca := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	text := "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\n" +
		"sasl.oauthbearer.client.id=shop\nsasl.oauthbearer.scope=kafka\nsasl.oauthbearer.extensions=pool=1\n" +
		"https.ca.location=" + ca + "\nsasl.oauthbearer.client.secret=a+b/=\n" +
		"sasl.oauthbearer.token.endpoint.url=" + server.URL
	cluster, path := clusterOfProperties(t, "k:1", text+"/token")
	login := mechanismOf(t, cluster)

	const newSecret = "\nsasl.oauthbearer.client.secret="
	for _, step := range []struct{ name, content, wantSecret string }{
		{"the secret is sent as it is", text + "/token", "a+b/="},
		{"a new secret", text + "/token" + newSecret + "second", "second"},
		{"an empty file", "", "second"},
		{"the secret of another endpoint", text + "/other" + newSecret + "foreign", "second"},
	} {
		if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, message, err := login.Authenticate(t.Context(), "broker")
		if want := "Bearer /token,shop," + step.wantSecret + ",kafka\x01pool=1"; !strings.Contains(string(message), want) {
			t.Errorf("%s: got %q, %v, want %q", step.name, message, err, want)
		}
	}

	for rest, want := range map[string]string{
		"/moved":                          "status 307",
		"/token\nhttps.ca.location=probe": "name its CA in https.ca.location",
		"\nsasl.oauthbearer.token.endpoint.url=http://" + testkit.UnusedAddress(t) + "?key=SECRET": "refused",
	} {
		cluster, _ = clusterOfProperties(t, "k:1", text+rest)
		_, _, err := mechanismOf(t, cluster).Authenticate(t.Context(), "broker")
		if !errors.Is(err, ErrToken) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%q: got %v, want ErrToken with %q, and no secret", rest, err, want)
		}
	}
}

const iamProperties = "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n" +
	"sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler\n" +
	"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required "

func TestRegionOfIAMProperties(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	iamLogin(t, map[string]string{"AWS_ACCESS_KEY_ID": "AKIAEXAMPLE", "AWS_SECRET_ACCESS_KEY": "s3cret"})
	tunnel, _ := clusterOfProperties(t, "kafka.eu-west-1.example.com:9098", iamProperties+";")
	if _, err := tunnel.Options(""); !strings.Contains(fmt.Sprint(err), "AWS_REGION") {
		t.Errorf("without a region: got %v, want an error that names AWS_REGION", err)
	}

	t.Setenv("AWS_REGION", "us-east-1")
	for broker, region := range map[string]string{
		"b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com:9098":         "eu-west-1",
		"boot-abc123.c1.kafka-serverless.ap-south-2.amazonaws.com:9098": "ap-south-2",
		"kafka.eu-west-1.example.com:9098":                              "us-east-1",
	} {
		cluster, _ := clusterOfProperties(t, broker, iamProperties+";")
		if got := signedURL(t, mechanismOf(t, cluster)); !strings.HasPrefix(got, "https://kafka."+region+".") {
			t.Errorf("%s: got %s, want the region %s", broker, got, region)
		}
	}

	plaintext, _ := clusterOfProperties(t, "k:1", iamProperties+";\nsecurity.protocol=SASL_PLAINTEXT")
	if _, err := plaintext.Options(""); !strings.Contains(fmt.Sprint(err), "SASL_SSL") {
		t.Errorf("without TLS: got %v, want an error that names SASL_SSL", err)
	}
}

func TestIdentityOfIAMProperties(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if q.FormValue("RoleArn") != "arn:aws:iam::000000000000:role/dlq" || q.FormValue("ExternalId") != "x" {
			http.Error(w, "", http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ASIA-%s</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>
			</Credentials></AssumeRoleResult></AssumeRoleResponse>`, q.FormValue("RoleSessionName"))
	}))
	defer sts.Close()

	iamLogin(t, map[string]string{
		"AWS_REGION":                  "eu-west-1",
		"AWS_ACCESS_KEY_ID":           "AKIADEFAULT",
		"AWS_SECRET_ACCESS_KEY":       "s3cret",
		"AWS_ENDPOINT_URL_STS":        sts.URL,
		"AWS_SHARED_CREDENTIALS_FILE": writeFile(t, "[team]\naws_secret_access_key=s\naws_access_key_id=AKIATEAM"),
	})
	const role = `awsRoleArn="arn:aws:iam::000000000000:role/dlq" awsRoleExternalId=`
	for options, key := range map[string]string{
		";":                                 "AKIADEFAULT",
		"awsProfileName=team;":              "AKIATEAM",
		role + "x;":                         "ASIA-aws-msk-iam-auth",
		role + "x awsRoleSessionName=shop;": "ASIA-shop",
	} {
		cluster, _ := clusterOfProperties(t, "k:1", iamProperties+options)
		if got := signedURL(t, mechanismOf(t, cluster)); !strings.Contains(got, "Credential="+key+"%2F") {
			t.Errorf("%s: got %s, want the key %s", options, got, key)
		}
	}

	denied, _ := clusterOfProperties(t, "k:1", iamProperties+role+"wrong;")
	if _, _, err := mechanismOf(t, denied).Authenticate(t.Context(), "broker"); !errors.Is(err, ErrToken) {
		t.Errorf("with a role that is denied: got %v, want ErrToken instead of the default credentials", err)
	}
	missing, _ := clusterOfProperties(t, "k:1", iamProperties+"awsProfileName=missing;")
	if _, err := missing.Options(""); !strings.Contains(fmt.Sprint(err), "missing") {
		t.Errorf("with a missing profile: got %v, want an error that names it", err)
	}
}

func TestProfileWithoutCredentials(t *testing.T) {
	if ranIsolated(t) {
		return
	}

	machine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"AccessKeyId":"MACHINE","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}`)
	}))
	defer machine.Close()

	process := writeFile(t, `{"Version":1,"AccessKeyId":"PROCESS","SecretAccessKey":"s"}`)
	iamLogin(t, map[string]string{
		"AWS_CONTAINER_CREDENTIALS_FULL_URI": machine.URL,
		"AWS_SECRET_ACCESS_KEY":              "s",
		"AWS_SHARED_CREDENTIALS_FILE":        writeFile(t, "[team]\naws_secret_access_key=s\naws_access_key_id=TEAM"),
		"AWS_CONFIG_FILE": writeFile(t, "[default]\nregion=eu-west-1\n[profile empty]\nregion=eu-west-2\n"+
			"[profile team]\nregion=eu-west-3\n[profile tool]\nregion=eu-west-1\ncredential_process=cat "+process),
	})

	const alone = " awsAddDefaultProviders=false"
	for _, c := range []struct{ profile, keyInVariable, otherProfile, wantKey, wantRegion string }{
		{profile: "default", keyInVariable: "VARIABLE", wantKey: "VARIABLE", wantRegion: "eu-west-1"},
		{profile: "empty", keyInVariable: "VARIABLE", wantKey: "VARIABLE", wantRegion: "eu-west-2"},
		{profile: "empty", otherProfile: "team", wantKey: "TEAM", wantRegion: "eu-west-2"},
		{profile: "default", wantKey: "MACHINE", wantRegion: "eu-west-1"},
		{profile: "team", keyInVariable: "VARIABLE", wantKey: "TEAM", wantRegion: "eu-west-3"},
		{profile: "team" + alone, keyInVariable: "VARIABLE", wantKey: "TEAM", wantRegion: "eu-west-3"},
		{profile: "tool", keyInVariable: "VARIABLE", wantKey: "PROCESS", wantRegion: "eu-west-1"},
	} {
		t.Setenv("AWS_ACCESS_KEY_ID", c.keyInVariable)
		t.Setenv("AWS_PROFILE", c.otherProfile)
		cluster, _ := clusterOfProperties(t, "k:1", iamProperties+"awsProfileName="+c.profile+";")
		got := signedURL(t, mechanismOf(t, cluster))
		if !strings.Contains(got, "Credential="+c.wantKey+"%2F") || !strings.Contains(got, "kafka."+c.wantRegion) {
			t.Errorf("%+v: got %s", c, got)
		}
	}

	for profile, want := range map[string]string{
		"default" + alone: "awsAddDefaultProviders forbids",
		"taem":            `"taem" in awsProfileName does not exist`,
	} {
		cluster, _ := clusterOfProperties(t, "k:1", iamProperties+"awsProfileName="+profile+";")
		if _, err := cluster.Options(""); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("profile %s: got %v, want %q", profile, err, want)
		}
	}
}

func TestStrimziCredentialsWithEitherKindOfEndpoint(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		requests.Add(1)
		_, secret, _ := q.BasicAuth()
		if q.URL.Path == "/decodes" {
			secret, _ = url.QueryUnescape(secret)
		}

		w.Header().Set("Content-Type", "application/json")
		switch {
		case q.URL.Path == "/busy":
			w.WriteHeader(http.StatusTooManyRequests)
		case secret != "a+b/c=":
			w.WriteHeader(http.StatusUnauthorized)
		default:
			fmt.Fprint(w, `{"access_token":"t"}`) // without a lifetime, each authentication asks again
		}
	}))
	defer server.Close()

	for _, c := range []struct {
		path, secret string
		wantRequests int32 // for three authentications
		wantsToken   bool
	}{
		{path: "/decodes", secret: "a+b/c=", wantRequests: 4, wantsToken: true},
		{path: "/verbatim", secret: "a+b/c=", wantRequests: 3, wantsToken: true},
		{path: "/decodes", secret: "wrong+", wantRequests: 6},
		{path: "/decodes", secret: "wrong", wantRequests: 3},
		{path: "/busy", secret: "a+b/c=", wantRequests: 3},
	} {
		cluster, _ := clusterOfProperties(t, "k:1", fmt.Sprintf(`security.protocol=SASL_SSL
			sasl.mechanism=OAUTHBEARER
			sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler
			sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
			  oauth.client.id="shop" oauth.client.secret=%q oauth.token.endpoint.uri=%q;`, c.secret, server.URL+c.path))
		login := mechanismOf(t, cluster)

		requests.Store(0)
		for range 3 {
			if _, _, err := login.Authenticate(t.Context(), "broker"); (err == nil) != c.wantsToken {
				t.Errorf("%+v: got the error %v", c, err)
			}
		}
		if got := requests.Load(); got != c.wantRequests {
			t.Errorf("%+v: got %d requests", c, got)
		}
	}
}

func TestSharesMSKBroker(t *testing.T) {
	const host = "b-1.shop.abc123.c2.kafka.eu-west-1.amazonaws.com"
	for pair, want := range map[[2]string]bool{
		{host + ":9096", host + ":9098"}:       true,
		{host + ":9096", "x" + host + ":9096"}: false,
		{"localhost:9096", "localhost:9098"}:   false,
	} {
		if got := SharesMSKBroker(pair[:1], pair[1:]); got != want {
			t.Errorf("%v: got %t, want %t", pair, got, want)
		}
	}
}
