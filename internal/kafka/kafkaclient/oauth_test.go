package kafkaclient

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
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

		`{mechanism: OAUTHBEARER, client_assertion_file: a}`:                                      "token_url: is missing",
		`{mechanism: OAUTHBEARER, token_url: u, client_assertion_file: a, client_secret_file: b}`: "remove one of them",
		`{mechanism: OAUTHBEARER, token_file: a, client_assertion_file: b}`:                       "client_assertion_file: is not used",
		`{mechanism: OAUTHBEARER, token_file: a, client_assertion_type: b}`:                       "client_assertion_type: is not used",
		`{mechanism: OAUTHBEARER, token_url: u, client_asertion_file: a}`:                         "the nearest known key is client_assertion_file",
		`{mechanism: OAUTHBEARER, azure_scope: s, token_url: u}`:                                  "token_url: is not used",
		`{mechanism: OAUTHBEARER, azure_scope: s, aws_region: eu-west-1}`:                         "azure_scope: is not used",
		`{mechanism: PLAIN, username: a, password_file: b, azure_scope: s}`:                       "azure_scope: is not used",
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

func TestMissingMechanismIsTheOnlyMistake(t *testing.T) {
	_, m := settings.Read[SASL]([]byte(`{azure_scope: s}`))
	if len(m.All) != 1 || m.All[0].Key != "mechanism" {
		t.Errorf("got %v, want only the missing mechanism", m.Err())
	}
}

func TestTokenLifetimes(t *testing.T) {
	var issued atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		issued.Add(1)
		w.Header().Set("Content-Type", q.URL.Query().Get("type"))
		fmt.Fprintf(w, `{"access_token": "a.b<c", "expires_in": %s}`, q.URL.Query().Get("lifetime"))
	}))
	defer server.Close()

	for lifetime, wantTokens := range map[string]int32{
		`3598`: 1, `3598.5`: 1, `"3598.5"`: 1, `3.5985E3`: 1, `1e30`: 1, `0.5`: 2, `-1.5`: 2, `null`: 2, `""`: 2,
	} {
		for _, contentType := range []string{"application/json", "text/plain"} {
			query := url.Values{"lifetime": {lifetime}, "type": {contentType}}
			login := mechanismOf(t, Cluster{SASL: &SASL{
				Mechanism:        oauthBearer,
				TokenURL:         server.URL + "?" + query.Encode(),
				ClientID:         "proxy",
				ClientSecretFile: writeFile(t, "s3cret"),
			}})

			issued.Store(0)
			for range 2 {
				_, message, err := login.Authenticate(t.Context(), "broker")
				if !strings.Contains(string(message), "Bearer a.b<c\x01") {
					t.Errorf("%v: got %q, %v, want the token", query, message, err)
				}
			}
			if got := issued.Load(); got != wantTokens {
				t.Errorf("%v: got %d tokens for two authentications, want %d", query, got, wantTokens)
			}
		}
	}
}

func TestTokenAddressWithoutAScheme(t *testing.T) {
	for address, want := range map[string]string{
		"localhost:14293":             "as in http://localhost:14293",
		"127.0.0.1:14293/t?key=value": "as in http://127.0.0.1:14293",
		"[::1]:14293":                 "as in http://[::1]:14293",
		"idp.example.com/token":       "https://HOST/PATH",
		"localhost.example.com:14293": "https://HOST/PATH",
		"localhost:1@idp.example.com": "https://HOST/PATH",
	} {
		s := SASL{Mechanism: oauthBearer, TokenURL: address, ClientID: "proxy", ClientSecretFile: writeFile(t, "s3cret")}
		_, err := s.newMechanism()
		if err == nil {
			t.Fatalf("%s: got no error, want a refusal", address)
		}
		if _, hint := settings.Explain(err); !strings.HasSuffix(hint, want) {
			t.Errorf("%s: got the advice %q, want %q", address, hint, want)
		}
	}
}

func TestTokenPathIsPrintedOnlyIfItExists(t *testing.T) {
	directory := t.TempDir()
	for path, wantsPath := range map[string]bool{
		"eyJhbGciOi.eyJzdWIi.c2ln":        false,
		strings.Repeat("eyJhbGciOi", 500): false,
		directory:                         true,
	} {
		_, err := (&SASL{Mechanism: oauthBearer, TokenFile: path}).newMechanism()
		if err == nil || strings.Contains(err.Error(), path) != wantsPath {
			t.Errorf("%.30s: got %v, want an error; with the path: %t", path, err, wantsPath)
		}
	}
}
