package verify

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The tests of the command "audit" have the cases. These are about the limits of the package.

var noon = time.Date(2026, 1, 13, 12, 0, 0, 0, time.UTC)

func feed(v *Verifier, in *Input, text []byte) {
	number := int64(0)
	for line := range bytes.Lines(text) {
		number++
		v.Add(bytes.TrimSuffix(line, []byte("\n")), Position{in, number}, time.Time{})
	}
}

// Lines whose digests never come do not keep their hashes for ever, and other lines are still verified.
func TestHashesAreForgotten(t *testing.T) {
	v := New(Options{})
	v.pending.count = maxPending // as if many other lines waited
	in := &Input{Log: &Log{}, Ordered: true}
	honest := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: noon}}
	honest.Start("stdout", nil)

	undigested := logtest.Proxy{Name: "b", Now: noon}
	for range 3 * overdueAfter / 200 {
		honest.Work(100)
		for range 200 {
			honest.Lines = undigested.Acquire(honest.Lines, 1, 1, 1)
		}
	}

	honest.Stop()
	feed(v, in, honest.Lines)
	if kept := v.pending.count - maxPending; kept > overdueAfter*3/2 {
		t.Errorf("hashes beyond maxPending: got %d, want at most %d", kept, overdueAfter*3/2)
	}
	if r := v.Finish(); r.Verified != int64(honest.Seq()) {
		t.Errorf("verified lines: got %d, want %d", r.Verified, honest.Seq())
	}
}

// However many lines are changed, the first is named and all are counted, in little memory.
func TestCountlessProblems(t *testing.T) {
	r := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: noon}}
	r.Start("stdout", nil)
	r.Work(2 * maxFindings)
	r.Stop()
	v := New(Options{})
	feed(v, &Input{Log: &Log{}, Prefix: "log:"}, bytes.ReplaceAll(r.Lines, []byte(`"accept"`), []byte(`"reject"`)))

	report := v.Finish()
	const sameShortCheck = 10 // a changed line keeps its two bytes once in 65,536 times
	if report.ProblemCount < 2*maxFindings-sameShortCheck || report.Problems[0].Place != "log:3" ||
		len(v.findings) > maxFindings+100 {
		t.Errorf("got %d problems in %d findings, the first at %s; want about 2*maxFindings in about maxFindings, the first at log:3",
			report.ProblemCount, len(v.findings), report.Problems[0].Place)
	}
}

// Whatever replaces a part of a signed log, no line that differs counts as verified, and an export has what was
// verified.
func FuzzEdit(f *testing.F) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	first := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: noon}, Key: key}
	first.Start("file:log", nil)
	first.Work(1)
	first.Digest()
	first.Lose("file:log", 1)
	first.Digest()
	first.Work(1)
	next := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: noon.Add(time.Hour), Restarts: 1}, Key: key}
	next.Start("file:log", first)
	next.Work(1)
	next.Stop()

	log := string(first.Lines) + string(next.Lines)
	for _, edit := range [][2]string{
		{`"seq":2`, `"seq":9223372036854775807`}, {`"last_seq":6`, `"last_seq":18446744073709551615`},
		{`"first_seq":5`, `"first_seq":0`},
		{`"seq":10}]`, `"seq":18446744073709551615}]`}, {"2026", "0001"}, {"}\n", "\n"}, {`"start"`, `"stop"`},
	} {
		f.Add(uint(strings.Index(log, edit[0])), uint8(len(edit[0])), edit[1], false)
		f.Add(uint(strings.LastIndex(log, edit[0])), uint8(len(edit[0])), edit[1], true)
	}

	f.Fuzz(func(t *testing.T, at uint, length uint8, with string, period bool) {
		at %= uint(len(log))
		edited := log[:at] + with + log[min(int(at)+int(length), len(log)):]
		o := Options{Keys: []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}}
		if period {
			o.Since = noon.Add(time.Minute)
		}

		v := New(o)
		source := textSource{&Input{Log: &Log{Name: "log"}, Ordered: true}, edited}
		source.Feed(t.Context(), v)
		report := v.Finish()

		var export strings.Builder
		if _, err := v.Export(t.Context(), source, &export); err != nil {
			t.Fatal(err)
		}

		unchanged := int64(0)
		for line := range strings.Lines(log) {
			if slices.Contains(slices.Collect(strings.Lines(export.String())), line) {
				unchanged++
			}
		}

		if report.Verified > unchanged {
			t.Errorf("verified lines: got %d, want at most the %d that are unchanged in the export",
				report.Verified, unchanged)
		}
	})
}

type textSource struct {
	in   *Input
	text string
}

func (s textSource) Feed(_ context.Context, v *Verifier) error {
	feed(v, s.in, []byte(s.text))
	return nil
}

func (s textSource) Replay(_ context.Context, visit func([]byte, Position) error) error {
	for i, line := range strings.Split(s.text, "\n") {
		if err := visit([]byte(line), Position{s.in, int64(i + 1)}); err != nil {
			return err
		}
	}
	return nil
}
