package run

import (
	"os"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// In a container, ackproxy is PID 1 and inherits orphaned processes. Processes that plugins leave behind do not stay
// zombies, and the exit status of a plugin is still known.
func TestOrphansOfPlugins(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Log("only root can make a PID namespace")
		return
	}
	path, sum := clitest.PluginFile(t)
	p := clitest.StartAs(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}, "-c", clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("a", path, sum, ", config: {helpers: 3}")), "--upstream", "127.0.0.1:1", "--state", "st")
	for range 3 {
		pids := clitest.Children(t, p.Cmd.Process.Pid)
		if len(pids) != 1 {
			t.Fatalf("children %v", pids)
		}
		if err := syscall.Kill(pids[0], syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if why := p.Line("message", "plugin is down")["why"]; why != "the process ended (signal: killed)" {
			t.Errorf("the plugin is down: %v", why)
		}
		p.Line("message", "plugin runs")
		testkit.Eventually(t, "the plugin to be the only child", func() bool { return len(clitest.Children(t, p.Cmd.Process.Pid)) <= 1 })
	}
	p.Signal(syscall.SIGTERM)
	if status := p.Wait(); status != 0 {
		t.Errorf("status %d", status)
	}
}
