package run

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// Ctrl-C reaches the proxy and the reader of its standard output, in any order.
func TestSignalToTheWholePipelineIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 1)
		if err := failUnlessSignalled(signals); err == nil {
			t.Error("without a signal: got no error, want one")
		}

		time.AfterFunc(time.Millisecond, func() { signals <- syscall.SIGINT })
		if err := failUnlessSignalled(signals); err != nil || len(signals) > 0 {
			t.Errorf("with a signal: got %v, want no error, and no signal left that ends the drain", err)
		}
	})
}

// sendSecondSignal needs a proxy that is known to drain. Only time tells a second signal from a repeated first one.
func sendSecondSignal(p *clitest.Instance, s os.Signal) {
	time.Sleep(cli.SameSignalWindow)
	p.Signal(s)
}

// GNU timeout signals its child, and then the child's process group. Different signals stand for that here, because
// the kernel may merge equal ones.
func TestSignalsAtOnceDrain(t *testing.T) {
	t.Parallel()
	p := clitest.Start(t, "--upstream", orders(t), "--audit", "none", "--admin", "none")
	holdOne(t, p.Address)
	for _, s := range []os.Signal{syscall.SIGSTOP, syscall.SIGTERM, syscall.SIGINT, syscall.SIGCONT} {
		p.Signal(s)
	}
	p.AwaitLogLine("message", "draining")
	p.AwaitLogLine("message", "draining") // logged again after a second
	p.Signal(syscall.SIGKILL)
}
