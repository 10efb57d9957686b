package run

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

func TestHangupReportsChanges(t *testing.T) {
	t.Parallel()
	file := clitest.ConfigFile(t, "drain: {timeout: 1s}\n")
	var unchanged strings.Builder
	readStartupFile(config.Sources{File: file}).logIfChanged(zerolog.New(&unchanged))

	if unchanged.Len() > 0 {
		t.Errorf("log for an unchanged file: got %q, want nothing", unchanged.String())
	}

	p := clitest.Start(t, "-c", file, "--upstream", clitest.Cluster(t), "--audit", "none")
	after := func(err error, want string) {
		if err != nil {
			t.Fatal(err)
		}
		p.Signal(syscall.SIGHUP)
		p.AwaitLogLine("message", "the configuration file "+want)
	}

	after(os.WriteFile(file, []byte("drain: {timeout: 2s}\n"), 0o600), "has changed: a restart applies it")
	after(os.WriteFile(file, []byte("drain: {timeout: 2}\n"), 0o600),
		"has changed, and has mistakes: a restart would fail (ackproxy validate lists them)")
	after(os.Remove(file), "cannot be read any more: a restart would fail")
}

// A replica that is scaled down never starts again, so the stop is the last chance to tell.
func TestStopReportsWaitingLetters(t *testing.T) {
	t.Parallel()
	state := t.TempDir()
	if err := os.CopyFS(state+"/dlq-dlq",
		os.DirFS("../../../../../e2e/compat/testdata/543eeac/state/dlq-dlq")); err != nil {
		t.Fatal(err)
	}
	p := clitest.Start(t, "--upstream", clitest.Cluster(t), "--audit", "none", "--state", state)
	p.Signal(syscall.SIGTERM)
	p.AwaitLogLine("spool", state+"/dlq-dlq")
}
