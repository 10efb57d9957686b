package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCredentialCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		cache := &credentialCache[int32]{fetch: func(context.Context) (none credential[int32], err error) {
			n := requests.Add(1)
			switch n {
			case 1:
				<-t.Context().Done()
			case 4, 5:
				return none, errors.New("down")
			case 6:
				time.Sleep(2 * fetchWait)
			}

			return credential[int32]{
				value:     n,
				renewAt:   time.Now().Add(time.Hour),
				expiresAt: time.Now().Add(2 * time.Hour),
			}, nil
		}}

		for _, step := range []struct {
			name    string
			after   time.Duration
			want    int32 // 0: an error
			refused bool
		}{
			{name: "the source hangs"},
			{name: "it answers the next request", want: 2},
			{name: "accepted credentials are kept", after: time.Minute, want: 2, refused: true},
			{name: "refusals do not flood the source", want: 2, refused: true},
			{name: "refused credentials are replaced", after: fetchWait, want: 3},
			{name: "valid ones outlast a failure", after: time.Hour, want: 3},
			{name: "expired ones do not", after: time.Hour},
			{name: "the source is slow"},
			{name: "its late answer counts", after: fetchWait + time.Second, want: 6},
		} {
			time.Sleep(step.after)
			got, err := cache.getOrFetch(t.Context())
			if got != step.want || (err != nil) != (step.want == 0) {
				t.Fatalf("%s: got the credential %d, %v, want %d", step.name, got, err, step.want)
			}
			if err == nil && !step.refused {
				cache.markAccepted()
			}
		}
	})
}

func TestLoginOutlivesItsFile(t *testing.T) {
	t.Parallel()
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, secret, _ := r.BasicAuth()
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": %q}`, secret)
	}))
	defer endpoint.Close()

	path := filepath.Join(t.TempDir(), "secret")
	for _, login := range []SASL{
		{Mechanism: "PLAIN", Username: "u", PasswordFile: path},
		{Mechanism: oauthBearer, TokenFile: path},
		{Mechanism: oauthBearer, TokenURL: endpoint.URL, ClientID: "u", ClientSecretFile: path},
	} {
		os.WriteFile(path, []byte("first"), 0o600)
		mechanism, err := login.newMechanism()
		if err != nil {
			t.Fatal(err)
		}

		expect := func(secret string) {
			_, sent, err := mechanism.Authenticate(t.Context(), "broker")
			if !strings.Contains(string(sent), secret) {
				t.Errorf("Authenticate with %+v: got %q, %v, want %s", login, sent, err, secret)
			}
		}

		os.Remove(path)
		expect("first")
		os.WriteFile(path, []byte("second"), 0o600)
		expect("second")
	}
}

func TestFirstAuthenticationWaitsForSlowDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cache := credentialCache[string]{fetch: func(ctx context.Context) (credential[string], error) {
			trace := httptrace.ContextClientTrace(ctx)
			trace.DNSStart(httptrace.DNSStartInfo{})
			time.Sleep(4 * fetchWait)
			trace.DNSDone(httptrace.DNSDoneInfo{})
			time.Sleep(fetchWait / 2)
			return credential[string]{value: "token"}, nil
		}}
		if token, err := cache.getOrFetch(t.Context()); token != "token" {
			t.Errorf("got %q and %v, want the token", token, err)
		}
	})
}
