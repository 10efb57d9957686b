//go:build machine

package machine

import (
	"flag"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var kills = flag.Int("kills", 100, "how often the proxy is killed")

// Whenever the kill comes, the next start leaves no line without a digest.
func TestKillsUnderLoad(t *testing.T) {
	t.Parallel()
	program, err := gateway.Program()
	check(t, err)
	g, err := gateway.Start(t.Context(), gateway.Options{Upstream: testkit.Broker(t).ListenAddrs()[0], Brokers: 1, Dir: t.TempDir()})
	check(t, err)
	size := func() int64 {
		info, err := os.Stat(g.Audit)
		check(t, err)
		return info.Size()
	}
	for i := range int64(*kills) {
		var load sync.WaitGroup
		for range 8 {
			load.Go(func() { acknowledge(g.Bootstrap(), 1<<30) }) // it ends with the kill
		}
		// The kill follows a write at once, which is the worst moment.
		for enough := size() + 20_000*(1+i%10); size() < enough && g.Running(); {
		}
		check(t, g.Kill())
		load.Wait()
		check(t, g.Restart(t.Context()))
	}
	check(t, g.Stop())
	out, err := exec.Command(program, "audit", "verify", "--strict", g.Audit).CombinedOutput()
	t.Logf("%s", out)
	check(t, err)
}
