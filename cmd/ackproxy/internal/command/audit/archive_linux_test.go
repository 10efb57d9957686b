package audit

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/clitest"
)

// TestKeepAYear runs the manual's recipe for three days of a proxy that restarts once.
func TestKeepAYear(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := stopped(workHours(f.start("a", topicSink, hour(0), nil), 0, 30))
	lines := linesOf(first, stopped(workHours(f.start("a", topicSink, hour(30), first), 30, 73)))
	page := string(must(os.ReadFile("../../../../../docs/auditor.md")))
	recipe := regexp.MustCompile("(?s)## Keep a year.*?```sh\n(.*?)```").FindStringSubmatch(page)[1]
	recipe = strings.NewReplacer("--from kafka://localhost:9092/ackproxy.audit", newTopic(t).put(lines).from,
		"--key audit.pub", f.key, "ackproxy audit", `"$0" audit`).Replace(recipe)
	program := clitest.Command(t)
	older := exec.Command("sh", "-c", "mkdir archive && touch -d '400 days ago' archive/2020-01-01.jsonl.gz archive/retired.pub")
	older.Dir = program.Dir
	must(older.Output())
	for day := range 3 {
		cmd := exec.Command("sh", "-c", recipe, program.Path, tuesday.AddDate(0, 0, day).Format(time.DateOnly))
		cmd.Dir, cmd.Env = program.Dir, program.Env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	archive := must(filepath.Glob(program.Dir + "/archive/*.gz"))
	if _, err := os.Stat(program.Dir + "/archive/retired.pub"); err != nil || len(archive) != 3 {
		t.Fatalf("only old days may be deleted: %v, %q", err, archive)
	}
	if r := judged(t, "ok", archive, f.key, period(0, 72)); r.Verified != int64(len(between(lines, 0, 72))) {
		t.Errorf("%d lines are verified", r.Verified)
	}
	judged(t, "doubt expired", archive[0], archive[2], f.key, period(0, 72)) // so --strict fails
}
