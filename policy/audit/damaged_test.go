package audit

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

func wantOneDamagedRecord(t *testing.T, out *buffer, wantAcks int) {
	t.Helper()
	got := accountOf(t, "", out.lines())
	if got.acks != wantAcks || len(got.gaps) != 1 || got.gaps[0].Reason != "journal_damaged" {
		t.Errorf("got %d events and the gaps %+v, want %d and one journal_damaged gap", got.acks, got.gaps, wantAcks)
	}
}

func lastUsedByte(file []byte) int { return len(bytes.TrimRight(file, "\x00")) - 1 }

func TestDamagedJournalRecordIsAGap(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: io.Discard}}})
	defer stop(t, a)
	settle(t, a)
	intend(a, accept(t, 1))
	intend(a, accept(t, 2))

	for name, c := range map[string]struct {
		damage   func([]byte) []byte
		wantAcks int
	}{
		"zeros":             {damage: func(file []byte) []byte { return make([]byte, len(file)) }},
		"empty":             {damage: func([]byte) []byte { return nil }},
		"cut in the header": {damage: func(file []byte) []byte { return file[:10] }},
		"cut in a record":   {damage: func(file []byte) []byte { return file[:lastUsedByte(file)] }, wantAcks: 1},
		"one wrong byte": {wantAcks: 1, damage: func(file []byte) []byte {
			file[lastUsedByte(file)]++
			return file
		}},
	} {
		t.Run(name, func(t *testing.T) {
			copied := crashed(t, dir)
			path := filepath.Join(copied, "audit", "audit", "records")
			file, _ := os.ReadFile(path)
			os.WriteFile(path, c.damage(file), 0o600)

			var out buffer
			stop(t, opened(t, Config{StateDir: copied, Sinks: []Sink{{Type: Writer, W: &out}}, OnError: func(error) {}}))
			wantOneDamagedRecord(t, &out, c.wantAcks)
		})
	}
}

func TestJournalCutAtAPageIsAGap(t *testing.T) {
	t.Parallel()
	const firstSize = 64 << 10
	dir := t.TempDir()
	a := opened(t, Config{StateDir: dir, Sinks: []Sink{{Type: Writer, W: io.Discard}}})
	defer stop(t, a)
	settle(t, a)
	for offset := range int64(200) {
		intend(a, accept(t, offset))
	}

	// A full disk leaves a file that has grown only by a part.
	for size, wantGaps := range map[int64]int{firstSize: 1, 10*firstSize + 4096: 0} {
		copied := crashed(t, dir)
		os.Truncate(filepath.Join(copied, "audit", "audit", "records"), size)
		var out buffer
		stop(t, opened(t, Config{StateDir: copied, Sinks: []Sink{{Type: Writer, W: &out}}, OnError: func(error) {}}))
		if got := accountOf(t, "", out.lines()); len(got.gaps) != wantGaps {
			t.Errorf("%d bytes: got %d events and the gaps %+v, want %d gaps", size, got.acks, got.gaps, wantGaps)
		}
	}
}

func TestUndecodableJournalRecordIsAGap(t *testing.T) {
	t.Parallel()
	var out buffer
	a := opened(t, Config{Sinks: []Sink{{Type: Writer, W: &out}}, OnError: func(error) {}})
	entry := journal.NewEntry(fair.Owner{})
	entry.Data = append(entry.Data, 0xff)
	a.journal.AddInternal(entry)
	stop(t, a)
	wantOneDamagedRecord(t, &out, 0)
}

// The gap has the time of the next start. Only the unknown end puts the period of the crash in doubt.
func TestRunWithoutItsRecordsHasAnUnknownEnd(t *testing.T) {
	t.Parallel()
	cfg := Config{
		StateDir: t.TempDir(),
		Sinks:    []Sink{{Type: Writer, W: io.Discard}},
		Digest:   Digest{Every: time.Minute},
		OnError:  func(error) {},
	}
	a := opened(t, cfg)
	settle(t, a)
	request := accept(t, 1)
	intend(a, request)
	killed := crashed(t, cfg.StateDir)
	a.Observe(request)
	stop(t, a)

	for name, c := range map[string]struct {
		dir    string
		damage func(path string)
		want   bool
	}{
		"intact":               {killed, func(string) {}, false},
		"removed":              {killed, func(path string) { os.Remove(path) }, true},
		"empty":                {killed, func(path string) { os.Truncate(path, 0) }, true},
		"removed after a stop": {cfg.StateDir, func(path string) { os.Remove(path + ".new") }, false},
	} {
		var out buffer
		next := cfg
		next.StateDir = crashed(t, c.dir)
		next.Sinks = []Sink{{Type: Writer, W: &out}}
		c.damage(filepath.Join(next.StateDir, "audit", "audit", "records"))
		stop(t, opened(t, next))

		if got := strings.Contains(out.String(), `"unknown_end":"`+a.streamID); got != c.want {
			t.Errorf("%s: the next start names an unknown end: %v, want %v", name, got, c.want)
		}
	}
}
