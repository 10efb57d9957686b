package run

import (
	"bytes"
	"io"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Nobody reads standard output until the proxy has ended. The next start writes the rest, from the next whole line on.
func TestStalledStandardOutput(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			const requests = 400
			args := []string{"--upstream", clitest.Cluster(t), "--state", t.TempDir()}
			p := clitest.Start(t, args...)

			c := p.Dial()
			for n := range requests {
				clitest.RoundTrip(t, c, madeUp(string(rune('一'+n)), 1))
			}

			c.Close()
			p.Signal(signal)
			if _, err := p.Cmd.Process.Wait(); err != nil { // Cmd.Wait would close the pipe
				t.Fatal(err)
			}

			first, _ := io.ReadAll(p.Out)

			p = clitest.Start(t, args...)
			p.Signal(syscall.SIGTERM)
			rest, _ := io.ReadAll(p.Out)
			groups, lines := map[string]bool{}, 0
			for line := range bytes.Lines(append(first, rest...)) {
				e, err := event.Parse(line)
				if err != nil {
					t.Fatalf("parsing an audit event: %v: %s", err, line)
				}
				if e.Type == "share.ack" && e.Verdict.State != "unknown" {
					groups[e.Target.Group] = true
					lines++
				}
			}

			if len(groups) != requests || signal == syscall.SIGTERM && lines != requests || len(first) > len(rest) {
				t.Errorf("%d of %d requests have %d lines with a verdict; %d bytes before the restart, %d after",
					len(groups), requests, lines, len(first), len(rest))
			}
		})
	}
}
