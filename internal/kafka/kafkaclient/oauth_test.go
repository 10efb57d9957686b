package kafkaclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ackproxy/ackproxy/internal/settings"
)

func TestTokenEndpoint(t *testing.T) {
	var issued atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch q.URL.Path {
		case "/moved":
			http.Redirect(w, q, "/hour", http.StatusTemporaryRedirect)
		case "/echo":
			http.Error(w, "wrong: "+q.FormValue("client_secret"), http.StatusUnauthorized)
		case "/hour":
			fmt.Fprintf(w, `{"access_token":"t%d","expires_in":3600}`, issued.Add(1))
		default:
			fmt.Fprintf(w, `{"access_token":"t%d"}`, issued.Add(1))
		}
	}))
	defer server.Close()

	for path, tokens := range map[string]int32{"/hour": 1, "/no-expiry": 2, "/moved": 0, "/echo": 0} {
		issued.Store(0)
		s := SASL{
			Mechanism:        oauthBearer,
			TokenURL:         server.URL + path,
			ClientID:         "proxy",
			ClientSecretFile: writeFile(t, "s3cret\r\n"),
			Extensions:       "a=b, c=d",
		}

		login, err := s.newMechanism()
		if err != nil {
			t.Fatal(err)
		}

		var message []byte
		for range 2 {
			_, message, err = login.Authenticate(t.Context(), "broker")
		}

		switch {
		case issued.Load() != tokens:
			t.Errorf("%s: %d tokens for two logins, want %d", path, issued.Load(), tokens)
		case tokens == 0 && (!errors.Is(err, ErrToken) || strings.Contains(err.Error(), "s3cret")):
			t.Errorf("%s: got %v, want ErrToken without the secret", path, err)
		case tokens > 0 && !strings.Contains(string(message), fmt.Sprintf("Bearer t%d\x01a=b\x01c=d", tokens)):
			t.Errorf("%s: got the SASL message %q, %v, want the latest token and the extensions", path, message, err)
		}
	}
}

func TestLoginMistakes(t *testing.T) {
	for text, want := range map[string]string{
		`{mechanism: OAUTHBEARER}`:                                         "token_file: is missing",
		`{mechanism: OAUTHBEARER, token_url: "https://x", client_id: a}`:   "client_secret_file: is missing",
		`{mechanism: OAUTHBEARER, token_url: "https://x", token_file: a}`:  "token_file: is not used",
		`{mechanism: PLAIN, username: a, password_file: b, token_file: c}`: "token_file: is not used",
		`{mechanism: PLAIN, username: a, password_file: b, aws_region: c}`: "aws_region: is not used",
		`{mechanism: OAUTHBEARER, aws_region: eu-west-1, token_file: c}`:   "token_file: is not used",
	} {
		if _, m := settings.Read[SASL]([]byte(text)); !strings.Contains(fmt.Sprint(m.Err()), want) {
			t.Errorf("%s: got the error %v, want %q", text, m.Err(), want)
		}
	}
}

// A mechanism that ackproxy lacks is the only mistake of its login.
func TestUnknownMechanism(t *testing.T) {
	for _, text := range []string{`{mechanism: GSSAPI}`, `{mechanism: AWS_MSK_IAM, aws_region: eu-west-1}`} {
		if _, m := settings.Read[SASL]([]byte(text)); len(m.All) != 1 ||
			!strings.Contains(m.All[0].Hint, "no Kerberos") {
			t.Errorf("%s: got %v, want one error with the hint \"no Kerberos\"", text, m.Err())
		}
	}
}
