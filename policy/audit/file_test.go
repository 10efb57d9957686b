package audit

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofrs/flock"
	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// allLines returns the lines of a file and its rotated ones.
func allLines(t *testing.T, path string) (lines []string) {
	t.Helper()
	old, _ := filepath.Glob(path + "-*")
	for _, name := range append(old, path) {
		text, err := os.ReadFile(name)
		if err == nil && strings.HasSuffix(name, ".zst") {
			r, _ := zstd.NewReader(bytes.NewReader(text))
			text, err = io.ReadAll(r)
			r.Close()
		}
		if err != nil {
			t.Fatal(err)
		}

		var b buffer
		b.Write(text)
		lines = append(lines, b.lines()...)
	}

	return lines
}

func TestRotationByAge(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	expired := path + "-2020-01-01T00-00-00.000-size.gz"
	cfg := Config{
		Sinks: []Sink{
			{Type: File, Path: path, Rotate: &Rotate{Every: 24 * time.Hour, MaxAge: time.Hour, Compress: "gzip"}},
		},
	}

	os.WriteFile(expired, nil, 0o600)
	os.WriteFile(path, []byte("from an earlier day\n"), 0o600)
	os.Chtimes(path, time.Time{}, time.Now().Add(-25*time.Hour))
	stop(t, opened(t, cfg))

	if old, _ := filepath.Glob(path + "-*"); len(old) != 1 || !strings.HasSuffix(old[0], "-time") {
		t.Errorf("the newest old file must stay plain, for log shippers: %v", old)
	}

	os.Chtimes(path, time.Time{}, time.Now().Add(-25*time.Hour))
	stop(t, opened(t, cfg))
	if old, _ := filepath.Glob(path + "-*"); len(old) != 2 || !strings.HasSuffix(old[0], "-time.gz") ||
		!strings.HasSuffix(old[1], "-time") {
		t.Errorf("files after the next rotation: got %v, want one gzipped and a newer plain one", old)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the new file has other permissions than the old one: %v, %v", info, err)
	}
}

func TestRotationKeepsTheNewestFiles(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	foreign := path + "-notes.txt"
	os.WriteFile(foreign, nil, 0o600)

	a := opened(t, Config{
		Sinks: []Sink{{Type: File, Path: path, Rotate: &Rotate{MaxBytes: 1, MaxFiles: 3, Compress: "zstd"}}},
	})
	for offset := range int64(10) {
		settle(t, a)
		a.Observe(accept(t, offset))
	}

	settle(t, a)
	stop(t, a)
	got := accountOf(t, "", allLines(t, path))
	if _, err := os.Stat(foreign); err != nil || got.acks != 3 || got.offsets[7]+got.offsets[8]+got.offsets[9] != 3 {
		t.Errorf("got offsets %v, want only 7 to 9; the unrelated file must remain, Stat error: %v", got.offsets, err)
	}
}

// The name of an old file would be too long, which stops even root from renaming.
func TestFileCannotBeRotated(t *testing.T) {
	t.Parallel()
	var said reports
	path := filepath.Join(t.TempDir(), strings.Repeat("a", 250))
	a := opened(t, Config{Sinks: []Sink{{Type: File, Path: path, Rotate: &Rotate{MaxBytes: 2000}}}, OnError: said.add})
	settle(t, a)
	acknowledge(t, a, 0, 500)
	stop(t, a)
	if got := accountOf(t, "", fileLines(t, path)); got.acks != 500 ||
		!strings.Contains(said.String(), "cannot be rotated") {
		t.Errorf("got %d events and reports %s, want 500 and a report that rotation failed", got.acks, &said)
	}
}

func TestFileIsRemovedOrReplaced(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(path string) error{
		"removed":            os.Remove,
		"with its directory": func(path string) error { return os.RemoveAll(filepath.Dir(path)) },
		"replaced": func(path string) error {
			return errors.Join(os.WriteFile(path+".new", nil, 0o600), os.Rename(path+".new", path))
		},
	} {
		for _, rotate := range []*Rotate{nil, {MaxBytes: 1 << 30}} {
			var said reports
			path := filepath.Join(t.TempDir(), "audit.jsonl")
			a := opened(t, Config{Sinks: []Sink{{Type: File, Path: path, Rotate: rotate}}, OnError: said.add})
			acknowledge(t, a, 0, 5)
			settle(t, a)

			if err := damage(path); err != nil {
				t.Fatal(err)
			}

			acknowledge(t, a, 5, 25)
			stop(t, a)
			if got := accountOf(t, "", fileLines(t, path)); got.acks != 20 ||
				!strings.Contains(said.String(), "removed or replaced") {
				t.Errorf("%s: got %d events and reports %s, want 20 and a report of the removal", name, got.acks, &said)
			}
		}
	}
}

// A file that was renamed without a signal gets the lines for a moment, and then a new one does.
func TestFileIsRenamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var said reports
		path := filepath.Join(t.TempDir(), "audit.jsonl")
		a := opened(t, Config{Sinks: []Sink{{Type: File, Path: path}}, OnError: said.add})

		if err := os.Rename(path, path+".1"); err != nil {
			t.Fatal(err)
		}

		acknowledge(t, a, 0, 5)
		said.wait(t, "was renamed")
		acknowledge(t, a, 5, 8)
		stop(t, a)

		if old, fresh := accountOf(t, "", fileLines(t, path+".1")),
			accountOf(t, "", fileLines(t, path)); old.acks != 5 || fresh.acks != 3 {
			t.Errorf("got %d events in the old file and %d in the new, want 5 and 3", old.acks, fresh.acks)
		}
	})
}

// A file that was rotated between two runs still names the run before.
func TestPreviousInANewFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: File, Path: path}}, Digest: Digest{Every: time.Minute}}
	first := opened(t, cfg)
	stop(t, first)
	os.Rename(path, path+".1")
	stop(t, opened(t, cfg))
	if p := accountOf(t, "", fileLines(t, path)).events[0].Control.Previous[0]; p.Ended != event.Unknown ||
		p.Stream != first.streamID || p.Seq != 2 {
		t.Errorf("previous run: got %+v, want the first run up to line 2, with an unknown end", p)
	}
}

// A start does not report the crash of a proxy that still writes the file.
func TestPreviousInASharedFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	os.WriteFile(path, []byte(`{"v":1,"type":"share.ack","stream":{"id":"alive/1","seq":7}}`+"\n"), 0o600)

	other := flock.New(path)
	if err := other.RLock(); err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	var said reports
	stop(t, opened(t, Config{Sinks: []Sink{{Type: File, Path: path}}, OnError: said.add}))
	if p := accountOf(t, "", fileLines(t, path)[1:]).events[0].Control.Previous[0]; p.Ended != event.Unknown ||
		!strings.Contains(said.String(), "another process") {
		t.Errorf("got previous run %+v and reports %s, want an unknown end and a report of another process", p, &said)
	}
}

// The next run completes a line that a full disk has cut, and repeats none that the file has already.
func TestBacklogResumesInTheFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: newValve(t)}}}
	a := opened(t, cfg)
	acknowledge(t, a, 0, 10)
	giveUp(a)
	journal := filepath.Join(cfg.StateDir, "audit", "audit")
	segments, _ := filepath.Glob(journal + "/writer-0/*.jsonl")
	want := fileLines(t, segments...)
	cfg.Sinks = []Sink{{Type: File, Path: path}}
	os.Rename(journal+"/writer-0", filepath.Join(journal, cfg.Sinks[0].backlogName(0)))
	os.Remove(journal + "/owner") // it names the writer
	os.WriteFile(path, []byte(strings.Join(want[:3], "\n")+"\n"+want[3][:100]), 0o600)

	stop(t, opened(t, cfg))
	got := fileLines(t, path)
	if len(want) != 12 || len(got) != 14 || !slices.Equal(got[:12], want) {
		t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if p := accountOf(t, "", got).events[12].Control.Previous[0]; p.Ended != event.Stopped || p.Seq != 12 || p.Torn {
		t.Errorf("previous run: got %+v, want stopped at line 12 and not torn", p)
	}
}

const sharedFileVariable = "ACKPROXY_TEST_SHARED_FILE"

// Each process is this test binary, because two auditors of one process may not share a file.
func TestProcessesShareARotatedFile(t *testing.T) {
	const processes, each = 3, 1500
	if path := os.Getenv(sharedFileVariable); path != "" {
		a := opened(t, Config{
			Sinks: []Sink{{Type: File, Path: path, Rotate: &Rotate{MaxBytes: 30_000, Compress: "zstd"}}},
		})
		for first := int64(0); first < each; first += 10 {
			acknowledge(t, a, first, first+10)
		}
		stop(t, a)
		return
	}

	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	var all sync.WaitGroup
	for range processes {
		all.Go(func() {
			child := exec.Command(os.Args[0], "-test.run=^TestProcessesShareARotatedFile$")
			child.Env = append(os.Environ(), sharedFileVariable+"="+path)
			if out, err := child.CombinedOutput(); err != nil {
				t.Errorf("the child process failed: %v: %s", err, out)
			}
		})
	}

	all.Wait()
	// A process that is held up within a write makes another think that the line was cut off, and end it.
	got := accountOf(t, "", slices.DeleteFunc(allLines(t, path), func(l string) bool { return l == "" }))
	compressed, _ := filepath.Glob(path + "-*.zst")
	if got.acks != processes*each || len(got.events) != processes*(each+2) || len(compressed) < 20 {
		t.Errorf("got %d acknowledgements in %d lines and %d compressed files, want %d, %d and at least 20",
			got.acks, len(got.events), len(compressed), processes*each, processes*(each+2))
	}
}
