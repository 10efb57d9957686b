package audit

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// TestKeepAYear runs the script of the manual for three days of a proxy that restarts once.
func TestKeepAYear(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := stopped(workHours(f.start("a", topicSink, hour(0), nil), 0, 30))
	lines := linesOf(first, stopped(workHours(f.start("a", topicSink, hour(30), first), 30, 73)))
	script := must(filepath.Abs("../../../../../deploy/archive-day.sh"))
	topic := strings.TrimPrefix(newTopic(t).put(lines).from, "--from=")
	key := strings.TrimPrefix(f.key, "--key=")

	program := clitest.Command(t)
	bin := t.TempDir()
	if err := os.Symlink(program.Path, filepath.Join(bin, "ackproxy")); err != nil {
		t.Fatal(err)
	}

	older := exec.Command("sh", "-c",
		"mkdir archive && touch -d '400 days ago' archive/2020-01-01.jsonl.gz archive/retired.pub")
	older.Dir = program.Dir
	must(older.Output())

	for day := range 3 {
		cmd := exec.Command(script, topic, key, "archive", tuesday.AddDate(0, 0, day).Format(time.DateOnly))
		cmd.Dir = program.Dir
		cmd.Env = append(slices.Clone(program.Env), "PATH="+bin+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("the archive script failed: %v\n%s", err, out)
		}
	}

	archive := must(filepath.Glob(program.Dir + "/archive/*.gz"))
	if _, err := os.Stat(program.Dir + "/archive/retired.pub"); err != nil || len(archive) != 3 {
		t.Fatalf("only old days may be deleted: %v, %q", err, archive)
	}
	if r := judged(t, "ok", archive, f.key, period(0, 72)); r.Verified != int64(len(between(lines, 0, 72))) {
		t.Errorf("verified events: got %d, want %d", r.Verified, len(between(lines, 0, 72)))
	}
	judged(t, "doubt expired", archive[0], archive[2], f.key, period(0, 72)) // so --strict fails
}
