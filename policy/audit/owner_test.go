package audit

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStartTakesTheJournalOfItsSinks(t *testing.T) {
	t.Parallel()
	state, logs := t.TempDir(), t.TempDir()
	var told reports
	open := func(name string) *Auditor {
		return opened(t, Config{
			StateDir: state,
			OnError:  told.add,
			Sinks:    []Sink{{Type: Writer, W: io.Discard}, {Type: File, Path: filepath.Join(logs, name)}},
		})
	}

	names := []string{"a", "b"}
	running := []*Auditor{open("a"), open("b")}
	for i, a := range running {
		if err := intend(a, accept(t, int64(i))); err != nil {
			t.Fatal(err)
		}
	}

	for _, a := range running {
		stop(t, a) // the open intent stays, as after a kill
	}

	stop(t, open("stranger"))
	told.wait(t, "is left for a proxy with these: file:"+filepath.Join(logs, "a"))
	stop(t, open("b"))
	stop(t, open("a"))

	for i, name := range append(names, "stranger") {
		text := strings.Join(fileLines(t, filepath.Join(logs, name)), "\n")
		for j, a := range running {
			if has := strings.Contains(text, `"recovered_from":"`+a.streamID); has != (i == j) {
				t.Errorf("log %s has the acknowledgement of %s: got %v, want it only in that proxy's own log",
					name, names[j], has)
			}
		}
	}
}

// The next run writes its journal into the file that a clean stop has left, so it needs no new room.
func TestCleanStopKeepsTheRoom(t *testing.T) {
	t.Parallel()
	cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{{Type: Writer, W: new(buffer)}}}
	stop(t, opened(t, cfg))

	kept, err := os.Stat(filepath.Join(cfg.StateDir, "audit/audit/records.new"))
	if err != nil || kept.Size() == 0 {
		t.Fatalf("records.new after a clean stop: got %v, %v; want a file that is not empty", kept, err)
	}
	defer stop(t, opened(t, cfg))

	if used, err := os.Stat(filepath.Join(cfg.StateDir, "audit/audit/records")); err != nil ||
		!os.SameFile(kept, used) {
		t.Errorf("the journal does not reuse records.new; Stat error: %v", err)
	}
}
