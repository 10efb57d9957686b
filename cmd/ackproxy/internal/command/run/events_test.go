package run

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
)

// TestWhoMayReadEvents checks that only users of this machine can read events, and that a web site cannot read them
// through a browser.
func TestWhoMayReadEvents(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		own, remote, host string
		want              int
	}{
		{"127.0.0.1:9464", "127.0.0.1:5000", "127.0.0.1:9464", http.StatusOK},
		{"127.0.0.1:9464", "127.0.0.1:5000", "localhost:9464", http.StatusOK},
		{"[::1]:9464", "[::1]:5000", "[::1]:9464", http.StatusOK},
		{"127.0.0.1:9464", "127.0.0.1:5000", "localhost", http.StatusOK},
		{"127.0.0.1:9464", "127.0.0.1:5000", "evil.example:9464", http.StatusForbidden},
		{"127.0.0.1:9464", "127.0.0.1:5000", "127.0.0.1.evil.example", http.StatusForbidden},
		{"127.0.0.1:9464", "127.0.0.1:5000", "", http.StatusForbidden},
		{"10.0.0.5:9464", "10.0.0.5:5000", "localhost:9464", http.StatusForbidden},
		{"10.0.0.5:9464", "10.0.0.9:5000", "10.0.0.5:9464", http.StatusForbidden},
		{"127.0.0.1:9464", "10.0.0.9:5000", "localhost:9464", http.StatusForbidden},
	} {
		own, err := net.ResolveTCPAddr("tcp", c.own)
		if err != nil {
			t.Fatal(err)
		}

		r := httptest.NewRequestWithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, own), "GET",
			"/events", nil)
		r.RemoteAddr, r.Host = c.remote, c.host
		w := httptest.NewRecorder()
		live.LocalOnly(func(http.ResponseWriter, *http.Request) {})(w, r)

		if w.Code != c.want {
			t.Errorf("%+v: got HTTP status %d, want %d", c, w.Code, c.want)
		}
	}
}

// TestEvents reads recent events, and follows them until the proxy ends.
func TestEvents(t *testing.T) {
	t.Parallel()
	for _, sink := range []string{"stdout", "none"} {
		t.Run(sink, func(t *testing.T) {
			p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--audit", sink)
			p.AwaitHTTPStatus("/readyz", http.StatusOK)
			following, err := http.Get("http://" + p.Admin + "/events?follow=1")
			if err != nil {
				t.Fatal(err)
			}
			defer following.Body.Close()
			if got := following.Header.Get("X-Accel-Buffering"); got != "no" {
				t.Errorf("X-Accel-Buffering: got %q, want no", got)
			}

			c := p.Dial()
			clitest.RoundTrip(t, c, clitest.Golden(t)["share_ack_req_v1_reject_range"].Bytes(t))
			lines := bufio.NewScanner(following.Body)
			for lines.Scan() && !strings.Contains(lines.Text(), `"first":150382,"last":150391,"type":"reject"`) {
			}

			if status, body := p.Get("/events"); status != http.StatusOK || !strings.Contains(body, `"first":150382`) {
				t.Errorf("/events: got %d %s, want 200 and the Reject", status, body)
			}

			c.Close()
			p.Signal(syscall.SIGTERM)
			last := ""
			for lines.Scan() {
				last = lines.Text()
			}

			if !strings.Contains(last, `"kind":"stop"`) || lines.Err() != nil {
				t.Errorf("last event: got %s (error %v), want the stop", last, lines.Err())
			}
		})
	}
}

// TestEventsFromElsewhere checks that clients with another host name get nothing, unless the configuration allows it.
func TestEventsFromElsewhere(t *testing.T) {
	t.Parallel()
	for from, closed := range map[string]bool{"loopback": true, "anywhere": false} {
		file := filepath.Join(t.TempDir(), "c.yaml")
		if err := os.WriteFile(file, []byte("admin: {readable_from: "+from+"}"), 0o600); err != nil {
			t.Fatal(err)
		}

		p := clitest.Start(t, "-c", file, "--upstream", clitest.Cluster(t))
		for path, closed := range map[string]bool{
			"/events":           closed,
			"/":                 closed,
			"/live":             closed,
			"/explain":          closed,
			"/search":           closed,
			"/livez":            false,
			"/metrics":          false,
			"/debug/pprof/heap": true,
		} {
			r, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+p.Admin+path, nil)
			if err != nil {
				t.Fatal(err)
			}

			r.Host = "proxy.example"
			answer, err := http.DefaultClient.Do(r)
			if err != nil {
				t.Fatal(err)
			}

			answer.Body.Close()
			if (answer.StatusCode == http.StatusForbidden) != closed {
				t.Errorf("%s from %s: got %d, want forbidden: %t", path, from, answer.StatusCode, closed)
			}
		}
	}
}
