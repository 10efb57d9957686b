package kafkaclient

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/ackproxy/ackproxy/internal/testkit/oauthtest"
)

func validAssertion() string { return oauthtest.Assertion(oauthtest.Issuer, time.Hour) }

func assertingCluster(tokenURL, file string) Cluster {
	return Cluster{SASL: &SASL{Mechanism: oauthBearer, TokenURL: tokenURL, ClientAssertionFile: file}}
}

func authenticate(t *testing.T, login sasl.Mechanism) error {
	_, _, err := login.Authenticate(t.Context(), "broker")
	return err
}

// setAzureVariables does what Azure's webhook does, with a mock as the authority.
func setAzureVariables(t *testing.T, authority, file string) {
	t.Setenv(azureAuthorityVariable, authority+"/")
	t.Setenv(azureTenantVariable, "tenant")
	t.Setenv(azureClientVariable, "application")
	t.Setenv(azureFileVariable, file)
}

func TestAssertionForms(t *testing.T) {
	provider := oauthtest.NewProvider(t)
	file := writeFile(t, validAssertion())
	setAzureVariables(t, provider.URL, file)

	yaml := func(s SASL) Cluster {
		s.Mechanism = oauthBearer
		return Cluster{SASL: &s}
	}
	properties := func(text string) Cluster {
		cluster, _ := clusterOfProperties(t, "k:1", text)
		return cluster
	}
	const azurePath = "/tenant/oauth2/v2.0/token"
	java := "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		"sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\n" +
		"sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;\n" +
		"sasl.oauthbearer.token.endpoint.url=" + provider.URL + "\nsasl.oauthbearer.assertion.file=" + file + "\n"
	strimzi := fmt.Sprintf(`oauth.token.endpoint.uri=%q oauth.client.id="shop" oauth.client.assertion.location=%q`,
		provider.URL, file)

	for name, c := range map[string]struct {
		cluster            Cluster
		wantPath, wantForm string
	}{
		"YAML": {assertingCluster(provider.URL, file), "/", ""},
		"YAML, all keys": {yaml(SASL{TokenURL: provider.URL, ClientAssertionFile: file, ClientAssertionType: "spiffe",
			ClientID: "shop", Scope: "a b", Audience: "c"}), "/", "client_assertion_type=spiffe&client_id=shop&scope=a+b&audience=c"},
		"Java": {properties(java), "/", ""},
		"Java, all keys": {properties(java + "sasl.oauthbearer.client.credentials.client.id=shop\nsasl.oauthbearer.scope=a&b%"),
			"/", "client_id=shop&scope=a%26b%25"},
		"Strimzi": {properties(strimziProperties(strimzi)), "/", "client_id=shop"},
		"Strimzi, type": {properties(strimziProperties(strimzi + ` oauth.client.assertion.type="spiffe"`)),
			"/", "client_id=shop&client_assertion_type=spiffe"},
		"Azure":         {yaml(SASL{AzureScope: "api://k/.default"}), azurePath, "client_id=application&scope=api://k/.default"},
		"Azure, own id": {yaml(SASL{AzureScope: "s", ClientID: "proxy"}), azurePath, "client_id=proxy&scope=s"},
	} {
		want, _ := url.ParseQuery(c.wantForm)
		want.Set("grant_type", "client_credentials")
		if !want.Has("client_assertion_type") {
			want.Set("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
		}

		login := mechanismOf(t, c.cluster)
		for _, ending := range []string{"", " \r\n"} { // a rotation before each token
			want.Set("client_assertion", validAssertion())
			oauthtest.ReplaceFile(t, file, want.Get("client_assertion")+ending)
			before := len(provider.Requests())
			_, message, err := login.Authenticate(t.Context(), "broker")
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}

			got, tokens := provider.Requests()[before:], provider.Tokens()
			if len(got) != 1 || got[0].Path != c.wantPath || got[0].Authorization != "" || got[0].Form.Encode() != want.Encode() {
				t.Errorf("%s: got the requests %+v, want one for %s without a header, and with %v", name, got, c.wantPath, want)
			}
			if !strings.Contains(string(message), "Bearer "+tokens[len(tokens)-1]+"\x01") {
				t.Errorf("%s: got the SASL message %q, want the latest token", name, message)
			}
		}
	}
}

func TestClientsShareTheTokenOfAnAssertion(t *testing.T) {
	t.Parallel()
	var used sync.Map
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		identity := r.FormValue("client_assertion") + r.FormValue("client_id") + r.FormValue("scope")
		if _, isReused := used.LoadOrStore(identity, true); isReused {
			http.Error(w, `{"error": "invalid_client"}`, http.StatusBadRequest)
			return
		}
		fmt.Fprintf(w, `{"access_token": %q, "expires_in": 3600}`, identity)
	}))
	defer provider.Close()

	file, otherFile := writeFile(t, "one"), writeFile(t, "two")
	var clients sync.WaitGroup
	for wantToken, s := range map[string]SASL{
		"one":      {ClientAssertionFile: file},
		"two":      {ClientAssertionFile: otherFile},
		"oneshop":  {ClientAssertionFile: file, ClientID: "shop"},
		"onewrite": {ClientAssertionFile: file, Scope: "write"},
	} {
		s.Mechanism = oauthBearer
		s.TokenURL = provider.URL
		for range 4 {
			login := mechanismOf(t, Cluster{SASL: &s})
			clients.Go(func() {
				_, message, err := login.Authenticate(t.Context(), "broker")
				if err != nil || !strings.Contains(string(message), "Bearer "+wantToken+"\x01") {
					t.Errorf("got %q, %v; want the token %s", message, err, wantToken)
				}
			})
		}
	}
	clients.Wait()
}

func TestBadAssertionFileHeals(t *testing.T) {
	t.Parallel()
	file := writeFile(t, validAssertion())
	login := mechanismOf(t, assertingCluster(oauthtest.NewProvider(t).URL, file))

	const missing = "missing"
	for content, wants := range map[string][]string{
		missing:     {file, "no such file"},
		"":          {file, "the file is empty"},
		" \n":       {file, "the file is empty"},
		"not-a-jwt": {"the assertion is not a JWT"},
		oauthtest.Assertion(oauthtest.Issuer, -time.Hour): {`"invalid_client": "Token is not active"`, "(expired)"},
		oauthtest.Assertion("other", time.Hour): {`"invalid_client": "Invalid token audience"`, `aud ["other"]`,
			`sub "` + oauthtest.ServiceAccount + `"`},
	} {
		oauthtest.ReplaceFile(t, file, content)
		if content == missing {
			os.Remove(file)
		}

		err := authenticate(t, login)
		for _, want := range wants {
			if !errors.Is(err, ErrToken) || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want ErrToken with %q", content, err, want)
			}
		}

		oauthtest.ReplaceFile(t, file, validAssertion())
		if err := authenticate(t, login); err != nil {
			t.Errorf("after %q: got %v, want a token", content, err)
		}
	}
}

func TestEchoedAssertionIsNotPrinted(t *testing.T) {
	t.Parallel()
	assertion := validAssertion()
	parts := strings.Split(assertion, ".")
	encoded := base64.StdEncoding.EncodeToString([]byte(assertion))
	provider := oauthtest.NewProvider(t)
	refusal := func(code, description string) string {
		body, _ := json.Marshal(map[string]string{"error": code, "error_description": description})
		return "HTTP/1.1 400 Bad Request\r\n\r\n" + string(body)
	}

	for name, response := range map[string]string{
		"whole":         refusal("invalid_client", "bad JWT "+assertion+"!"),
		"signature":     refusal("invalid_client", "bad signature "+parts[2]),
		"pieces":        refusal("invalid_client", parts[1][5:20]+" "+parts[1][20:30]+"\n"+parts[2][3:12]),
		"encoded again": refusal("invalid_client", encoded),
		"error code":    refusal(assertion[3:], ""),
		"long":          refusal("invalid_client", strings.Repeat("\x1b[2J\n\u202e word", 50_000)),
		"page":          "HTTP/1.1 502 Bad Gateway\r\n\r\n<p>" + assertion,
		"success":       "HTTP/1.1 200 OK\r\n\r\n" + assertion,
		"no HTTP":       assertion + "\r\n\r\n",
		"redirect":      "HTTP/1.1 307 Moved\r\nLocation: " + provider.URL + "/" + assertion + "\r\n\r\n",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			_ = q.ParseForm() // closing with an unread request would reset the connection
			conn, _, _ := http.NewResponseController(w).Hijack()
			fmt.Fprint(conn, response)
			conn.Close()
		}))
		err := authenticate(t, mechanismOf(t, assertingCluster(server.URL, writeFile(t, assertion))))
		server.Close()

		text := fmt.Sprint(err)
		leaked := oauthtest.LeakedPiece(text, assertion) + oauthtest.LeakedPiece(text, encoded)
		if !errors.Is(err, ErrToken) || leaked != "" || len(text) > 1500 || strings.ContainsAny(text, "\x1b\n\u202e") {
			t.Errorf("%s: got %.2000q, want a short ErrToken without control characters and without %q", name, text, leaked)
		}
	}
	if got := provider.Requests(); got != nil {
		t.Errorf("the target of the redirect got %v, want no request", got)
	}
}

func TestIncompleteAzureIdentity(t *testing.T) {
	provider := oauthtest.NewProvider(t)
	assertion := validAssertion()
	for _, c := range []struct{ variable, value, want string }{
		{azureFileVariable, "", "AZURE_FEDERATED_TOKEN_FILE is not set (label the pod"},
		{azureTenantVariable, "", "AZURE_TENANT_ID is not set"},
		{azureAuthorityVariable, "", "AZURE_AUTHORITY_HOST is not set"},
		{azureClientVariable, "", "AZURE_CLIENT_ID is not set (annotate"},
		{azureAuthorityVariable, "127.0.0.1", "AZURE_AUTHORITY_HOST is not an HTTP address"},
		{azureFileVariable, t.TempDir() + "/none", "/none: no such file"},
		{azureFileVariable, assertion, "AZURE_FEDERATED_TOKEN_FILE has a token"},
	} {
		setAzureVariables(t, provider.URL, writeFile(t, assertion))
		t.Setenv(c.variable, c.value)
		err := authenticate(t, mechanismOf(t, Cluster{SASL: &SASL{Mechanism: oauthBearer, AzureScope: "s"}}))
		if !errors.Is(err, ErrToken) || !strings.Contains(err.Error(), c.want) ||
			oauthtest.LeakedPiece(err.Error(), assertion) != "" {
			t.Errorf("%s=%s: got %v, want ErrToken with %q, and without the token", c.variable, c.value, err, c.want)
		}
	}
	if got := provider.Requests(); got != nil {
		t.Errorf("got the requests %v, want none", got)
	}
}
