package status

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestProxyWithoutABroker(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	p := clitest.Start(t, "--upstream", clitest.DisconnectingBroker(t), "--audit", "file:"+log)
	await(t, []string{"--admin", p.Admin}, `running, no broker reachable !`, `cannot reach any broker`)
	await(t, []string{log, "-o", "json"}, `"concerns":\["no_broker"\]`)
}

func TestCheck(t *testing.T) {
	t.Parallel()
	ready := clitest.Start(t, "--upstream", clitest.Cluster(t))
	ready.AwaitHTTPStatus("/readyz", http.StatusOK)
	notReady := clitest.Start(t, "--upstream", clitest.DisconnectingBroker(t))
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "<html>")
	}))
	defer application.Close()

	for _, c := range []struct {
		args   []string
		status int
		text   string
	}{
		{[]string{"--admin", ready.Admin}, 0, "ready"},
		{[]string{"--admin", ready.Admin, "-o", "json"}, 0, `{"ready":true}`},
		{[]string{"--admin", notReady.Admin}, 1, "no upstream reached"},
		{[]string{"--admin", notReady.Admin, "-o", "json"}, 1, `{"ready":false,"reason":`},
		{[]string{"--admin", testkit.UnusedAddress(t)}, 1, "no ackproxy responds"},
		{[]string{"--admin", application.URL}, 1, "check --admin"},
		{[]string{"--admin", ready.Admin, "audit.jsonl"}, 2, "leave out files"},
	} {
		out, status := ask("", append(c.args, "--check")...)
		if status != c.status || !strings.Contains(out, c.text) {
			t.Errorf("%q: got status %d and %q, want %d and %q", c.args, status, out, c.status, c.text)
		}
	}
}

func TestCheckLivePassesWithoutKafka(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "--upstream", clitest.DisconnectingBroker(t))
	if out, code := ask("", "--check-live", "--admin", p.Admin, "-o", "json"); code != 0 ||
		!strings.Contains(out, `{"alive":true}`) {
		t.Errorf("without a broker: got exit code %d and %q, want 0 and alive", code, out)
	}
	if out, code := ask("", "--check-live", "--admin", testkit.UnusedAddress(t)); code != 1 ||
		!strings.Contains(out, "not alive") {
		t.Errorf("without a proxy: got exit code %d and %q, want 1 and not alive", code, out)
	}
}

func TestStatusFromEnvelopes(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "-c",
		clitest.ConfigFile(t, "audit: {format: envelope, instance: wrapped}"))
	p.AwaitHTTPStatus("/readyz", http.StatusOK)
	p.Signal(os.Interrupt)

	log, err := io.ReadAll(p.Out)
	if err != nil || !strings.HasPrefix(string(log), envelope.Start) {
		t.Fatalf("want envelopes on standard output, got error %v and %s", err, log)
	}
	if out, _ := ask(string(log), "-"); !strings.Contains(out, "wrapped") || !strings.Contains(out, "stopped") {
		t.Errorf("want a stopped proxy, got\n%s", out)
	}
}
