package audit

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit"
)

// killed returns a directory with the log and the state of a run, as a kill leaves them. The log has 1 + n lines, and
// digests.
func killed(t *testing.T, key string, n int64) (dir string, sink audit.Sink) {
	before, dir := t.TempDir(), t.TempDir()
	a := run(t, audit.Sink{Type: audit.File, Path: before + "/audit.jsonl"}, before, key, n)
	awaitHead(t, before, a.Stats().HeadSeq)
	must(0, os.CopyFS(dir, os.DirFS(before)))
	a.Close(t.Context())
	return dir, audit.Sink{Type: audit.File, Path: dir + "/audit.jsonl"}
}

func rewrite(path string, change func([]byte) []byte) {
	must(0, os.WriteFile(path, change(must(os.ReadFile(path))), 0o600))
}

func withoutLastLines(text []byte, n int) []byte {
	lines := bytes.SplitAfter(text, []byte("\n"))
	return bytes.Join(lines[:len(lines)-1-n], nil)
}

// The kill comes after the sink has taken lines, and before the head has them.
func TestKillAtABadMoment(t *testing.T) {
	t.Parallel()
	key, public := keyFiles(t)
	for name, c := range map[string]struct {
		unnoted, unwritten int
		secondSink         bool
	}{
		"all lines are written":    {unnoted: 7},
		"some lines are written":   {unnoted: 7, unwritten: 3},
		"the head is being stored": {unnoted: 1000},
		"a sink that cannot tell":  {unnoted: 7, unwritten: 3, secondSink: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, sink := killed(t, key, 20)
			rewrite(dir+"/audit/audit/head", func(head []byte) []byte {
				return head[:max(0, len(head)-c.unnoted*sha256.Size)]
			})
			rewrite(sink.Path, func(log []byte) []byte { return withoutLastLines(log, c.unwritten) })

			sinks := []audit.Sink{sink}
			if c.secondSink {
				sinks = append(sinks, audit.Sink{Type: audit.Writer, W: new(bytes.Buffer)})
			}

			must(audit.New(audit.Config{
				Sinks:    sinks,
				StateDir: dir,
				Digest:   audit.Digest{Every: time.Hour, KeyFile: key},
			})).Close(t.Context())

			expect(t, 0, "1 run ended without a stop", "--strict", "--key", public, sink.Path)

			rewrite(sink.Path, func(log []byte) []byte {
				log[bytes.LastIndex(log, []byte("billing"))] = 'f'
				return log
			})
			expect(t, 1, "was changed", "--key", public, sink.Path)
		})
	}
}

func TestEndThatTheJournalCannotVouchFor(t *testing.T) {
	t.Parallel()
	key, public := keyFiles(t)
	dir, sink := killed(t, key, 20)
	for _, name := range []string{"head", "offered"} {
		rewrite(filepath.Join(dir, "audit/audit", name), func(head []byte) []byte {
			return regexp.MustCompile(`"stopped":false(,"mount":"[^"]*")?`).
				ReplaceAll(head, []byte(`"stopped":false,"mount":"earlier"`))
		})
	}
	run(t, sink, dir, key, 5).Close(t.Context())
	expect(t, 1, "may have forwarded acknowledgements without a trace", "--strict", "--key", public, sink.Path)
}

func TestResultSaysWhereTheLogEnds(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sink := audit.Sink{Type: audit.File, Path: dir + "/audit.jsonl"}
	since := time.Now().Add(-time.Hour).Format(time.RFC3339)
	run(t, sink, dir, "", 5).Close(t.Context())
	expect(t, 0, "the log ends at", "--since", since, sink.Path)
	expect(t, 0, "the log ends at", "--since", since, "--until",
		time.Now().Add(time.Hour).Format(time.RFC3339), sink.Path)
}

func TestZerosInFront(t *testing.T) {
	t.Parallel()
	key, public := keyFiles(t)
	dir := t.TempDir()
	sink := audit.Sink{Type: audit.File, Path: dir + "/audit.jsonl"}
	run(t, sink, dir, key, 5).Close(t.Context())

	log := string(must(os.ReadFile(sink.Path)))
	first, rest, _ := strings.Cut(log, "\n")
	for _, n := range []int{1, 3, 4096, 1<<16 - 5, 1<<18 - 1, 1<<20 - 20, 3 << 20} {
		zeros := strings.Repeat("\x00", n)
		for _, text := range []string{zeros + log, first + "\n" + zeros + rest} {
			must(0, os.WriteFile(sink.Path, []byte(text), 0o600))
			expect(t, 0, "ok: 7 of 7 lines", "--strict", "--key", public, sink.Path)
		}
		if _, err := audit.NewReader(strings.NewReader(zeros + log)).Next(); err != nil {
			t.Errorf("reading a log after %d zeros: got %v, want no error", n, err)
		}
	}
}

// The file of a log is replaced by an older copy while the proxy is stopped. Only the journal knows of the later lines.
func TestFileIsRestoredFromABackup(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(firstRun, both string) string{
		"a run is gone": func(firstRun, _ string) string { return firstRun },
		"a run lacks its end": func(firstRun, both string) string {
			return firstRun + strings.SplitAfter(both[len(firstRun):], "\n")[0]
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			sink := audit.Sink{Type: audit.File, Path: dir + "/audit.jsonl"}
			logAfterRun := func() string {
				must(0, run(t, sink, dir, "", 5).Close(t.Context()))
				return string(must(os.ReadFile(sink.Path)))
			}
			firstRun := logAfterRun()
			both := logAfterRun()
			expect(t, 0, "ok: 14 of 14 lines", "--strict", sink.Path)
			// File times are as coarse as the kernel's tick, and these runs are shorter.
			must(0, os.Chtimes(dir+"/audit/audit/head", time.Time{}, time.Now()))

			must(0, os.WriteFile(sink.Path, []byte(cut(firstRun, both)), 0o600))
			logAfterRun()
			expect(t, 1, "missing", sink.Path)
		})
	}
}
