package spool

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// A killed process loses nothing without a sync, so only the system calls show whether a power failure would.
func TestAppendSyncsBeforeItReturns(t *testing.T) {
	if dir := os.Getenv("TEST_TRACED_SPOOL"); dir != "" {
		appendAll(t, queue(t, open(t, dir, Options{}), "q"), "letter")
		os.Exit(0) // Close must not be needed
	}

	testenv.Needs(t, "strace")
	trace := filepath.Join(t.TempDir(), "trace")
	child := exec.Command("strace", "-fy", "-s200", "-o", trace, "-e", "trace=mkdirat,openat,pwrite64,fsync",
		os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "TEST_TRACED_SPOOL="+filepath.Join(t.TempDir(), "spool"))
	must(t, child.Run())
	calls, err := os.ReadFile(trace)
	must(t, err)

	segment := regexp.QuoteMeta(segmentExtension)
	for change, synced := range map[string]string{
		`mkdirat.*/q-q"`:                    "/spool",
		`openat.*` + segment + `".*O_CREAT`: "/q-q",
		`pwrite64.*letter`:                  segment,
	} {
		if !regexp.MustCompile(change + `(?s:.*)fsync\(.*` + synced + `>`).Match(calls) {
			t.Errorf("no sync of %s follows %s:\n%s", synced, change, calls)
		}
	}
}
