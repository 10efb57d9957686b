//go:build machine

package machine

import (
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The test runs itself in gVisor, without a network: broker, proxy and clients are all inside. It is not parallel,
// because the sandbox would keep the file systems of other tests mounted.
func TestSandbox(t *testing.T) {
	if os.Getenv("E2E_IN_SANDBOX") == "" {
		program, err := gateway.Program()
		check(t, err)
		cmd := exec.CommandContext(t.Context(), "runsc", "--network=none", "--ignore-cgroups", "--root", t.TempDir(), "do", os.Args[0], "-test.run", "^TestSandbox$")
		cmd.Env = append(os.Environ(), "E2E_IN_SANDBOX=1", "E2E_ACKPROXY="+program)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	g, err := gateway.Start(t.Context(), gateway.Options{Upstream: testkit.Broker(t).ListenAddrs()[0], Brokers: 1, Dir: t.TempDir()})
	check(t, err)
	var clients sync.WaitGroup
	for range 48 {
		clients.Go(func() {
			if err := acknowledge(g.Bootstrap(), 10); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	check(t, g.Stop())
}
