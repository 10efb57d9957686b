package dlqui

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var apiPaths = []string{"causes", "letters", "letter", "action/prepare", "action/show", "action/start", "action/stop"}

// wantStatus sends a changed request to each path of the API.
func (r *rig) wantStatus(name string, want int, change func(*http.Request)) {
	r.t.Helper()
	for _, path := range apiPaths {
		response, body := r.send(http.MethodPost, "/api/"+path, "{}", change)
		if response.StatusCode != want || strings.Contains(body, `"status"`) || strings.Contains(body, testSecret) {
			r.t.Errorf("%s, %s: got %d and %s, want %d and no data", name, path, response.StatusCode, body, want)
		}
	}
}

func setHeader(name string, values ...string) func(*http.Request) {
	return func(request *http.Request) { request.Header[name] = values }
}

func TestEachRequestForDataNeedsTheSecret(t *testing.T) {
	r := newRig(t)
	r.put(r.letter(0))
	r.wantStatus("no secret", http.StatusUnauthorized, setHeader(SecretHeader))
	r.wantStatus("an empty secret", http.StatusUnauthorized, setHeader(SecretHeader, ""))
	r.wantStatus("a part of the secret", http.StatusUnauthorized, setHeader(SecretHeader, testSecret[:20]))
	r.wantStatus("a cookie and a query", http.StatusUnauthorized, func(request *http.Request) {
		request.Header = http.Header{"Cookie": {"secret=" + testSecret}}
		request.URL.RawQuery = "secret=" + testSecret
	})
	r.wantStatus("GET", http.StatusNotFound, func(request *http.Request) { request.Method = http.MethodGet })
}

func TestOtherWebsitesAreRefused(t *testing.T) {
	for name, change := range map[string]func(*Options){"link": allowingEdits, "login proxy": behindLoginProxy} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, change)
			r.wantStatus("another site", http.StatusForbidden, setHeader("Sec-Fetch-Site", "cross-site"))
			r.wantStatus("another port", http.StatusForbidden, setHeader("Sec-Fetch-Site", "same-site"))
			r.wantStatus("an old browser", http.StatusForbidden, setHeader("Origin", "http://127.0.0.1:1"))

			response, _ := r.send(http.MethodOptions, "/api/causes", "", setHeader("Origin", "https://example.com"))
			if allowed := response.Header.Get("Access-Control-Allow-Origin"); allowed != "" {
				t.Errorf("got a preflight that allows %q", allowed)
			}
			if response, _ := r.send(http.MethodPost, "/api/causes", "{}", setHeader("Sec-Fetch-Site", "same-origin")); response.StatusCode != http.StatusOK {
				t.Errorf("got %d for the page itself, want 200", response.StatusCode)
			}
		})
	}
}

func TestHostMustBeNoNameOfAWebsite(t *testing.T) {
	r := newRig(t)
	for host, want := range map[string]int{
		"localhost:9999": http.StatusOK, "127.0.0.1": http.StatusOK, "[::1]:80": http.StatusOK,
		"example.com": http.StatusForbidden, "127.0.0.1.example.com:80": http.StatusForbidden, "localhost.example.com": http.StatusForbidden,
	} {
		for _, route := range [][2]string{{http.MethodGet, "/"}, {http.MethodPost, "/api/causes"}} {
			if response, _ := r.send(route[0], route[1], "{}", func(request *http.Request) { request.Host = host }); response.StatusCode != want {
				t.Errorf("%s%s: got %d, want %d", host, route[1], response.StatusCode, want)
			}
		}
	}
}

func TestResponsesHaveAPolicyAndNoCookieOrSecret(t *testing.T) {
	r := newRig(t)
	for _, route := range [][2]string{{http.MethodGet, "/"}, {http.MethodGet, "/shared/style.css"}, {http.MethodPost, "/api/causes"}} {
		response, body := r.send(route[0], route[1], "{}", nil)
		policy := response.Header.Get("Content-Security-Policy")
		if response.StatusCode != http.StatusOK || !strings.Contains(policy, "default-src 'none'") || !strings.Contains(policy, "frame-ancestors 'none'") {
			t.Errorf("%s: got %d with the policy %q", route[1], response.StatusCode, policy)
		}
		if len(response.Cookies()) > 0 || strings.Contains(body, testSecret) {
			t.Errorf("%s has a cookie or the secret", route[1])
		}
		if isData := route[0] == http.MethodPost; isData && response.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s may be stored", route[1])
		}
	}
}

func TestLinkHasTheSecretInItsFragment(t *testing.T) {
	t.Parallel()
	for ip, want := range map[string]string{"0.0.0.0": "127.0.0.1:80", "::": "127.0.0.1:80", "::1": "[::1]:80"} {
		if got := (Access{Secret: "S"}).Link(&net.TCPAddr{IP: net.ParseIP(ip), Port: 80}); got != "http://"+want+"/#secret=S" {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNameCountsOnlyWithTheSecretOfTheLoginProxy(t *testing.T) {
	r := newRig(t, behindLoginProxy)
	r.wantStatus("only a name", http.StatusUnauthorized, setHeader(SecretHeader))
	r.wantStatus("only the secret", http.StatusUnauthorized, setHeader("X-Forwarded-Email"))
	r.wantStatus("two names", http.StatusUnauthorized, setHeader("X-Forwarded-Email", "a@example.com", "b@example.com"))
	r.wantStatus("the scheduler's name", http.StatusUnauthorized, setHeader("X-Forwarded-Email", redrive.SchedulerUser))

	_, body := r.send(http.MethodPost, "/api/causes", "{}", func(request *http.Request) { request.Host = "jobs.example.com" })
	if !strings.Contains(body, `"user":"support@example.com"`) {
		t.Errorf("got %s, want the user of the login proxy", body)
	}
}

func TestNameIsIgnoredWithoutALoginProxy(t *testing.T) {
	if user := ask[causesResult](newRig(t), "causes", struct{}{}).Status.User; user != "operator" {
		t.Errorf("got the user %q, want operator", user)
	}
}

func TestReadOnlyOffersAndTakesNoAction(t *testing.T) {
	r := newRig(t, func(o *Options) { o.Access.ReadOnly = true })
	r.put(r.letter(0))
	r.wantRefusal("action/prepare", one(kindReplay, 0), "read-only")
	r.wantRefusal("action/prepare", one(kindDiscard, 0), "read-only")
	if status := ask[causesResult](r, "causes", struct{}{}).Status; status.CanAct || status.CanEdit {
		t.Errorf("got %+v, want no action offered", status)
	}
}

func TestHistoryHasTheUserAndTheLogNoData(t *testing.T) {
	const markup = `<img src=x onerror="private()">`
	r := newRig(t, behindLoginProxy, allowingEdits)
	withMarkup := func(l *letter.Letter) {
		l.Message = markup
		l.Source = &policy.Record{Key: []byte(markup), Value: []byte(markup), Headers: []policy.RecordHeader{{Key: markup, Value: []byte(markup)}}}
	}
	r.put(r.letter(0, withMarkup), r.letter(1, withMarkup))

	get[lettersResult](r, "letters", lettersRequest{Search: markup})
	edit := one(kindReplay, 0)
	edit.Value = new(markup + "!")
	r.act(edit, "", 1)
	r.as("lead@example.com").act(one(kindDiscard, 1), markup, 1)

	replayed := get[letterResult](r, "letter", letterRequest{ID: "dlq.orders/0/0"})
	discarded := get[letterResult](r, "letter", letterRequest{ID: "dlq.orders/0/1"})
	if event := replayed.Events[0]; event.User != "support@example.com" || !event.Edited || event.Kind != "replayed" {
		t.Errorf("got %+v, want an edit by support@example.com", event)
	}
	if event := discarded.Events[0]; event.User != "lead@example.com" || event.Note != markup {
		t.Errorf("got %+v, want the note of lead@example.com", event)
	}
	for _, text := range []string{replayed.Key.Text, replayed.Value.Text, replayed.Message, replayed.Headers[0].Name, replayed.Headers[0].Value.Text} {
		if text != markup {
			t.Errorf("got %q, want %q", text, markup)
		}
	}
	if log := r.log.String(); strings.Contains(log, "private") || strings.Contains(log, testSecret) || !strings.Contains(log, "lead@example.com") {
		t.Errorf("got the log %s, want users and no data", log)
	}
}
