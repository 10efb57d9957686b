package audit

import (
	"bytes"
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
	topic := newTopic(t).put(lines)
	dir := t.TempDir()

	older := exec.Command("sh", "-c",
		"mkdir archive && touch -d '400 days ago' archive/2020-01-01.jsonl.gz archive/retired.pub")
	older.Dir = dir
	must(older.Output())

	for day := range 3 {
		cmd := archiveScript(t, topic.from, f.key, dir+"/archive", tuesday.AddDate(0, 0, day).Format(time.DateOnly))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("the archive script failed: %v\n%s", err, out)
		}
	}

	archive := must(filepath.Glob(dir + "/archive/*.gz"))
	if _, err := os.Stat(dir + "/archive/retired.pub"); err != nil || len(archive) != 3 {
		t.Fatalf("only old days may be deleted: %v, %q", err, archive)
	}
	if r := judged(t, "ok", archive, f.key, period(0, 72)); r.Verified != int64(len(between(lines, 0, 72))) {
		t.Errorf("verified events: got %d, want %d", r.Verified, len(between(lines, 0, 72)))
	}
	judged(t, "doubt expired", archive[0], archive[2], f.key, period(0, 72)) // so --strict fails
}

func TestRerunReplacesAnArchiveOnlyIfItVerifies(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := linesOf(stopped(workHours(f.start("a", topicSink, hour(0), nil), 0, 30)))
	whole, damaged := newTopic(t).put(lines), newTopic(t).put(slices.Delete(slices.Clone(lines), 3, 9))
	archive := t.TempDir()
	day := tuesday.Format(time.DateOnly)

	archiveDay := func(from string, wantSuccess bool) []byte {
		t.Helper()
		out, err := archiveScript(t, from, f.key, archive, day).CombinedOutput()
		if (err == nil) != wantSuccess {
			t.Fatalf("the script ended with %v, want success: %v\n%s", err, wantSuccess, out)
		}
		return must(os.ReadFile(filepath.Join(archive, day+".jsonl.gz")))
	}

	first := archiveDay(damaged.from, false)
	complete := archiveDay(whole.from, true)
	if bytes.Equal(first, complete) {
		t.Error("the rerun has not added the missing events")
	}
	if !bytes.Equal(archiveDay(damaged.from, false), complete) {
		t.Error("an export that does not verify has replaced the archive")
	}

	beside := must(filepath.Glob(filepath.Join(archive, day+".incomplete-*.jsonl.gz")))
	if len(beside) != 1 || !bytes.Equal(must(os.ReadFile(beside[0])), first) {
		t.Errorf("got %q beside the archive, want the export that does not verify", beside)
	}

	otherProxy := newTopic(t).put(linesOf(stopped(workHours(f.start("b", topicSink, hour(0), nil), 0, 2))))
	if !bytes.Equal(archiveDay(otherProxy.from, false), complete) {
		t.Error("an export with fewer events has replaced the archive")
	}
}

// archiveScript takes the topic and the key as the flags of ackproxy.
func archiveScript(t *testing.T, fromFlag, keyFlag, directory, day string) *exec.Cmd {
	program := clitest.Command(t)
	bin := t.TempDir()
	if err := os.Symlink(program.Path, filepath.Join(bin, "ackproxy")); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(must(filepath.Abs("../../../../../deploy/archive-day.sh")),
		strings.TrimPrefix(fromFlag, "--from="), strings.TrimPrefix(keyFlag, "--key="), directory, day)
	cmd.Dir = program.Dir
	cmd.Env = append(slices.Clone(program.Env), "PATH="+bin+":"+os.Getenv("PATH"))
	return cmd
}
