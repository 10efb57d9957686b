package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// oauthSecret changes if it is URL-encoded, which Kafka's clients do not do.
const oauthSecret = "s3cret+/="

// loginFunc returns the lines of a properties file that authenticate a user.
type loginFunc func(user string) string

func scramLogin(user string) string {
	return fmt.Sprintf("sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=%s required username=%q password=%q;\n",
		scramModule, user, kafka.Password(user))
}

// startTokenEndpoint returns the address of a server that issues a token for each client id.
func startTokenEndpoint(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		user, secret, _ := q.BasicAuth()
		if secret != oauthSecret || q.FormValue("grant_type") != "client_credentials" || q.FormValue("scope") != "kafka" {
			http.Error(w, "", http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": %q, "expires_in": 3600}`, unsignedToken(user))
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func javaOAuthLogin(endpoint string) loginFunc {
	return func(user string) string {
		return fmt.Sprintf(`sasl.mechanism=OAUTHBEARER
sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
sasl.oauthbearer.token.endpoint.url=%s
sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
  clientId=%q clientSecret=%q scope="kafka";
`, endpoint, user, oauthSecret)
	}
}

func librdkafkaOAuthLogin(endpoint string) loginFunc {
	return func(user string) string {
		return fmt.Sprintf(`sasl.mechanisms=OAUTHBEARER
sasl.oauthbearer.method=oidc
sasl.oauthbearer.token.endpoint.url=%s
sasl.oauthbearer.client.id=%s
sasl.oauthbearer.client.secret=%s
sasl.oauthbearer.scope=kafka
`, endpoint, user, oauthSecret)
	}
}

func TestFirstDayWithJavaOAuth(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each ACL")
	followFirstDay(t, existingACLs{protectsOrders: true}, javaOAuthLogin(startTokenEndpoint(t)))
}

func TestFirstDayWithLibrdkafkaOAuth(t *testing.T) {
	testenv.BeforeRelease(t, "a JVM for each ACL")
	followFirstDay(t, existingACLs{deniesByDefault: true, protectsOrders: true}, librdkafkaOAuthLogin(startTokenEndpoint(t)))
}

func TestOneOAuthFile(t *testing.T) {
	login := javaOAuthLogin(startTokenEndpoint(t))
	useOneSetOfCredentials(t, func(f *dlqFixture) string {
		return fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\n%s",
			f.cluster.At(kafka.SASLS), f.cluster.CAFile(), login(f.topic))
	})
}
