package run

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// withHungReader starts a proxy whose standard output and error go to one full pipe. With untilDropped, the
// queue of its log has overflowed too, which takes thousands of connections.
func withHungReader(t *testing.T, untilDropped bool, env ...string) (p *clitest.Instance, output *os.File) {
	port := testkit.Ports(t, 3)
	p = &clitest.Instance{T: t, Address: fmt.Sprint("127.0.0.1:", port), Admin: fmt.Sprint("127.0.0.1:", port+1)}
	p.Cmd = clitest.Command(t, "run", "--listen", p.Address, "--admin", p.Admin, "--broker-ports", fmt.Sprint(port+2),
		"--upstream", testkit.Broker(t).ListenAddrs()[0])
	p.Cmd.Env = append(p.Cmd.Env, "ACKPROXY_LOG_LEVEL=debug")
	p.Cmd.Env = append(p.Cmd.Env, env...)

	output, input, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()

	p.Cmd.Stdout, p.Cmd.Stderr = input, input
	if err := p.Cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		p.Cmd.Process.Kill()
		p.Cmd.Wait()
		output.Close()
	})

	output.SetReadDeadline(time.Now().Add(10 * clitest.Timeout))
	awaitText(t, output, "Kafka APIs that this proxy audits")

	dropped := regexp.MustCompile(`(?m)^ackproxy_log_lines_dropped_total [1-9]`)
	testkit.Within(t, 10*clitest.Timeout, "dropped lines", func() bool {
		for range 500 { // each logs its end on an event loop
			c, err := net.Dial("tcp", p.Address)
			if err != nil {
				t.Fatal(err)
			}
			c.SetDeadline(time.Now().Add(clitest.Timeout))
			clitest.RoundTrip(t, c, madeUp("billing", 1))
			c.(*net.TCPConn).SetLinger(0)
			c.Close()
		}

		_, metrics := p.Get("/metrics")
		return !untilDropped || dropped.MatchString(metrics)
	})
	return p, output
}

func awaitText(t *testing.T, from io.Reader, text string) {
	t.Helper()
	for lines := bufio.NewScanner(from); lines.Scan(); {
		if strings.Contains(lines.Text(), text) {
			return
		}
	}
	t.Fatalf("no line with %q", text)
}

func TestHungReaderOfTheLog(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	for name, signals := range map[string][]os.Signal{
		"stop":          {syscall.SIGTERM},
		"second signal": {syscall.SIGTERM, syscall.SIGINT},
		"recovery":      nil,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var env []string
			if len(signals) > 1 { // the drain must last until the second signal
				env = append(env, "ACKPROXY_DRAIN_DELAY=1m")
			}
			p, output := withHungReader(t, signals == nil || !testing.Short(), env...)
			p.AwaitHTTPStatus("/livez", 200)

			if signals == nil {
				awaitText(t, output, "lines of this log were dropped")
				return
			}

			p.AwaitHTTPStatus("/readyz", http.StatusOK)
			p.Signal(signals[0])
			for _, s := range signals[1:] {
				p.AwaitHTTPStatus("/readyz", http.StatusServiceUnavailable)
				sendSecondSignal(p, s)
			}
			defer time.AfterFunc(2*clitest.Timeout, func() { p.Cmd.Process.Kill() }).Stop()

			p.Cmd.Wait()
			if status := p.Cmd.ProcessState.ExitCode(); status != len(signals)-1 {
				t.Errorf("exit status: got %d, want %d", status, len(signals)-1)
			}
		})
	}
}

func TestWarnsOfReleaseWithoutSpool(t *testing.T) {
	t.Parallel()
	file := clitest.ConfigFile(t,
		"policies: [{name: letters, builtin: dlq, config: {on_failure: [release, withhold]}}]")
	taken := testkit.Broker(t).ListenAddrs()[0] // so the proxy ends after its warnings
	p := clitest.Command(t, "run", "-c", file, "--admin", taken)
	if out, _ := p.CombinedOutput(); !strings.Contains(string(out), "has no spool") {
		t.Errorf("no warning:\n%s", out)
	}
}
