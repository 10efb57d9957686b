//go:build unix && !nochaos

package chaos

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// chaosIs waits until the proxy reports this status.
func chaosIs(p *clitest.Instance, want string) {
	p.T.Helper()
	late := time.Now().Add(clitest.Timeout)
	for {
		out, err := clitest.Command(p.T, "chaos", "status", "--admin", p.Admin).Output()
		if strings.Contains(string(out), want) {
			return
		}
		if time.Now().After(late) {
			p.T.Fatalf("%s, %v; want %q", out, err, want)
		}
	}
}

// arm arms a scenario for an hour.
func arm(p *clitest.Instance, args ...string) {
	p.T.Helper()
	args = append([]string{"chaos", "arm", "lock-expiry", "--for", "1h", "--group", "billing", "--admin", p.Admin},
		args...)
	if out, err := clitest.Command(p.T, args...).CombinedOutput(); err != nil ||
		!strings.Contains(string(out), `. Scenario "lock-expiry" is armed for 1h`) {
		p.T.Fatalf("chaos arm: got error %v, want the scenario armed for 1h: %s", err, out)
	}
}

// TestChaosKillSwitches arms a running proxy, and stops the faults in every possible way.
func TestChaosKillSwitches(t *testing.T) {
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--allow-chaos", "--state", "st", "--audit", "none")
	file := filepath.Join(p.Cmd.Dir, "st", app.KillFile)
	for why, end := range map[string]func(){
		"chaos off was called": func() {
			if out, err := clitest.Command(t, "chaos", "off", "--admin", p.Admin).CombinedOutput(); err != nil {
				t.Errorf("chaos off failed: %v: %s", err, out)
			}
		},
		"a signal": func() { p.Signal(syscall.SIGUSR1) },
		"chaos.off exists": func() {
			if err := os.WriteFile(file, nil, 0o600); err != nil {
				t.Fatal(err)
			}
		},
	} {
		arm(p)
		end()
		chaosIs(p, `Nothing is armed. Scenario "lock-expiry" has ended: `)
		p.AwaitLogLine("ended", why)
		if err := os.Remove(file); err != nil && !os.IsNotExist(err) {
			t.Error(err)
		}
	}

	if _, metrics := p.Get("/metrics"); !strings.Contains(metrics, "ackproxy_chaos_armed_seconds 0") {
		t.Error("no metric says that nothing is armed")
	}
}

// TestChaosEndsWithTheProcess kills a proxy with an armed scenario. The next proxy starts without it.
func TestChaosEndsWithTheProcess(t *testing.T) {
	upstream, state := clitest.Cluster(t), t.TempDir()
	p := clitest.Start(t, "--upstream", upstream, "--allow-chaos", "--state", state)
	arm(p, "--dry-run")
	p.Signal(syscall.SIGKILL)
	p.Wait()
	chaosIs(clitest.Start(t, "--upstream", upstream, "--allow-chaos", "--state", state), "Nothing is armed.\n")
}

// TestChaosIsRefused checks that only the flag allows faults, and only for programs on this machine.
func TestChaosIsRefused(t *testing.T) {
	t.Setenv("ALLOW_CHAOS", "true")
	p := clitest.Start(t, "--upstream", clitest.Cluster(t))
	r := clitest.InProcess(t, "chaos", "arm", "lock-expiry", "--for", "1m", "--group", "g", "--admin", p.Admin)
	if r.Status != 1 || !strings.Contains(r.Err, "start it with --allow-chaos") {
		t.Errorf("chaos arm: got status %d, want 1 and a hint at --allow-chaos: %s", r.Status, r.Err)
	}

	p = clitest.Start(t, "--upstream", clitest.Cluster(t), "--allow-chaos")
	for _, c := range []struct {
		path, host, kind string
		status           int
	}{
		{"/chaos", "evil.example.com", "application/json", http.StatusForbidden},
		{"/chaos/off", "evil.example.com", "application/json", http.StatusForbidden},
		{"/chaos", "", "text/plain", http.StatusUnsupportedMediaType},
		{"/chaos/off", "", "", http.StatusUnsupportedMediaType},
		{"/chaos", "", "application/json", http.StatusBadRequest},
		{"/chaos/off", "", "application/json", http.StatusOK},
	} {
		r, err := http.NewRequest(http.MethodPost, "http://"+p.Admin+c.path,
			strings.NewReader(`{"scenario": "rules: []", "seconds": 60}`))
		if err != nil {
			t.Fatal(err)
		}

		r.Host = c.host
		r.Header.Set("Content-Type", c.kind)
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if answer.Body.Close(); answer.StatusCode != c.status {
			t.Errorf("%+v: got HTTP status %d, want %d", c, answer.StatusCode, c.status)
		}
	}
}
