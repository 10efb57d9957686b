package kafkaclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// strimziProperties returns a file for Strimzi's client with some JAAS options.
func strimziProperties(options string) string {
	return "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n" +
		"sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n" +
		"sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required " + options + ";\n"
}

func TestRefusalOfOneStyleHidesNoOtherCause(t *testing.T) {
	t.Parallel()
	const rightSecret = "a+b/c="
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		_, secret, _ := q.BasicAuth()
		switch q.URL.Path {
		case "/decodes":
			secret, _ = url.QueryUnescape(secret)
		case "/form":
			secret = q.FormValue("client_secret")
		}

		switch {
		case secret != rightSecret:
			http.Error(w, `{"error":"invalid_client"}`, http.StatusUnauthorized)
		case q.FormValue("scope") != "kafka":
			http.Error(w, `{"error":"invalid_scope"}`, http.StatusBadRequest)
		default:
			fmt.Fprint(w, `{"access_token":"t"}`)
		}
	}))
	defer server.Close()

	strimzi := func(path, secret, scope string) Cluster {
		cluster, _ := clusterOfProperties(t, "k:1", strimziProperties(fmt.Sprintf(
			`oauth.client.id="shop" oauth.client.secret=%q oauth.scope=%q oauth.token.endpoint.uri=%q`,
			secret, scope, server.URL+path)))
		return cluster
	}
	yaml := func(path, secret, scope string) Cluster {
		return Cluster{SASL: &SASL{Mechanism: oauthBearer, TokenURL: server.URL + path, ClientID: "shop",
			ClientSecretFile: writeFile(t, secret), Scope: scope}}
	}

	for _, c := range []struct {
		cluster    func(path, secret, scope string) Cluster
		path, want string // want is for a wrong scope
	}{
		{strimzi, "/verbatim", `status 400, error "invalid_scope" with the secret unchanged in the header, ` +
			`and status 401, error "invalid_client" with the secret URL-encoded in the header`},
		{strimzi, "/decodes", `status 401, error "invalid_client" with the secret unchanged in the header, ` +
			`and status 400, error "invalid_scope" with the secret URL-encoded in the header`},
		{yaml, "/decodes", `"invalid_scope" with the secret URL-encoded in the header, and status 401`},
		{yaml, "/form", `"invalid_scope" with the secret in the form`},
	} {
		authenticate := func(secret, scope string) error {
			_, _, err := mechanismOf(t, c.cluster(c.path, secret, scope)).Authenticate(t.Context(), "broker")
			return err
		}

		if err := authenticate(rightSecret, "kafka"); err != nil {
			t.Errorf("%s, right settings: got %v, want a token", c.path, err)
		}
		if err := authenticate(rightSecret, "kafak"); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s, wrong scope: got %v, want %q", c.path, err, c.want)
		}
		const oneRefusal = `gives no token: status 401, error "invalid_client"`
		if err := authenticate("wrong+", "kafka"); !strings.HasSuffix(fmt.Sprint(err), oneRefusal) {
			t.Errorf("%s, wrong secret: got %v, want %q", c.path, err, oneRefusal)
		}
	}
}
