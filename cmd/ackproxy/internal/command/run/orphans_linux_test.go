package run

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// In a container, ackproxy is PID 1 and inherits orphaned processes. Processes that plugins leave behind do not stay
// zombies, and the exit status of a plugin is still known.
func TestOrphansOfPlugins(t *testing.T) {
	t.Parallel()
	probe := clitest.Command(t, "-h")
	probe.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}

	if errors.Is(probe.Run(), syscall.EPERM) {
		t.Skip(testenv.SkipPrefix + "CAP_SYS_ADMIN, for a PID namespace")
	}

	path, sum := clitest.PluginFile(t)
	p := clitest.StartAs(t, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}, "-c",
		clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("a", path, sum, ", config: {helpers: 3}")), "--upstream",
		"127.0.0.1:1", "--state", "st")
	for range 3 {
		pids := children(t, p.Cmd.Process.Pid)
		if len(pids) != 1 {
			t.Fatalf("child processes: got %v, want 1", pids)
		}
		if err := syscall.Kill(pids[0], syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if why := p.AwaitLogLine("message", "plugin is down")["why"]; why != "the process ended (signal: killed)" {
			t.Errorf("reason why the plugin is down: got %v, want the kill", why)
		}

		p.AwaitLogLine("message", "plugin runs")
		testkit.Eventually(t, "the plugin to be the only child", func() bool {
			return len(children(t, p.Cmd.Process.Pid)) <= 1
		})
	}

	p.Signal(syscall.SIGTERM)
	if status := p.Wait(); status != 0 {
		t.Errorf("exit status: got %d, want 0", status)
	}
}

// children returns the child processes of a process, including zombies.
func children(t *testing.T, parent int) (pids []int) {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/status")
	if err != nil || len(files) == 0 {
		t.Fatal("no process in /proc: ", err)
	}

	for _, file := range files {
		status, _ := os.ReadFile(file) // the process may have exited
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent)) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}
