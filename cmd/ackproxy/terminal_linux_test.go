package main

import (
	"bufio"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// terminal opens a pseudo terminal. end receives everything that is written to tty.
func terminal(t *testing.T) (end, tty *os.File) {
	t.Helper()
	end, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { end.Close() })
	n, err := unix.IoctlGetInt(int(end.Fd()), unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(int(end.Fd()), unix.TIOCSPTLCK, 0)
	}
	if err == nil {
		tty, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|syscall.O_NOCTTY, 0)
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { tty.Close() })
	return end, tty
}

// On a terminal, the audit log has readable lines instead of JSON.
func TestRunInTerminal(t *testing.T) {
	t.Parallel()
	end, tty := terminal(t)
	cmd := clitest.Command(t, "run", "--listen", "127.0.0.1:0", "--upstream", "127.0.0.1:1", "--admin", "none",
		"--state", "", "--audit", "stdout")
	cmd.Stdout = tty

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	line, err := bufio.NewReader(end).ReadString('\n')
	if err != nil || !strings.Contains(line, "start") || strings.Contains(line, `{"v"`) {
		t.Errorf("first line: got %q, %v; want the start event as text", line, err)
	}

	cmd.Process.Signal(syscall.SIGTERM)
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestReportInTerminal(t *testing.T) {
	t.Parallel()
	for flag, wantTimeline := range map[string]bool{"--full=false": false, "--full": true, "--all": true} {
		end, tty := terminal(t)
		cmd := clitest.Command(t, "report", flag, clitest.Path("cmd/ackproxy/testdata/trouble.jsonl"))
		cmd.Stdout = tty
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		tty.Close()
		out, _ := io.ReadAll(end) // a closed terminal ends with EIO
		if err := cmd.Wait(); err != nil || strings.Contains(string(out), "Timeline of") != wantTimeline {
			t.Errorf("%s: error %v, want none, and timeline = %t:\n%s", flag, err, wantTimeline, out)
		}
	}
}
