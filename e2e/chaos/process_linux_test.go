package chaos

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func alive(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// TestNoProcessIsLeft ends a test in each way. The consumer's children end too, and a bystander does not.
func TestNoProcessIsLeft(t *testing.T) {
	t.Parallel()
	const child, daemon = `sleep 300 & echo $! $$ >>"$1"; `, `(setsid sleep 300 >/dev/null 2>&1 & echo $! >>"$1"); `
	for signal, script := range map[syscall.Signal]string{0: daemon + child + `"$0"`, syscall.SIGTERM: daemon + child + "wait", syscall.SIGKILL: child + "wait"} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			// The output arrives only once ackproxy has registered the process.
			cmd, bystander := command("consumer-crash", "-v", "--", "sh", "-c", "echo record-000000; "+script, program(t, "./consumer"), dir+"/pids"), exec.Command("sleep", "300")
			log := must(os.Create(dir + "/log"))
			defer log.Close()
			cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+dir), log
			must(0, cmd.Start())
			words := func(name string) []string { text, _ := os.ReadFile(dir + name); return strings.Fields(string(text)) }
			testkit.Within(t, 2*time.Minute, "the consumer's start", func() bool { return len(words("/pids")) >= 2 && len(words("/log")) > 0 })
			must(0, bystander.Start())
			defer func() { _, _ = bystander.Process.Kill(), bystander.Wait() }()
			must(0, cmd.Process.Signal(signal))
			if err := cmd.Wait(); (err == nil) != (signal == 0) {
				t.Errorf("the test ended with %v", err)
			}
			for _, pid := range words("/pids") {
				testkit.Within(t, 2*time.Minute, "the end of "+pid, func() bool { return !alive(pid) })
			}
			if !alive(strconv.Itoa(bystander.Process.Pid)) {
				t.Error("the bystander has ended")
			}
		})
	}
}
