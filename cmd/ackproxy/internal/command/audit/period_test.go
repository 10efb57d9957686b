package audit

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

// day returns the log of a proxy that stops at 4, crashes at 8, and still runs.
func day(f *fleet, sink string) []string {
	first := workHours(f.start("a", sink, hour(0), nil), 0, 4)
	first.Stop()
	second := workHours(f.start("a", sink, hour(4.2), first), 4, 7)
	second.Now = hour(7.9)
	second.Work(2)
	third := f.start("a", sink, hour(10.2), second)
	third.Late(hour(7.95))
	workHours(third, 10, 14)
	third.Now = hour(14.5)
	third.Work(1)
	return linesOf(first, second, third)
}

// Each period of an honest log is whole, in the log and in its export, which has all of it.
func TestEveryPeriod(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := day(f, fileSink)
	file := save(t, lines)
	for from := -1.0; from < 14; from++ {
		for _, to := range []float64{max(from+1, 1), 14} {
			t.Run(fmt.Sprint(from, "-", to), func(t *testing.T) {
				want := between(lines, from, to)
				if len(want) == 0 && from >= 8 { // no proxy ran
					judged(t, "doubt empty", file, f.key, period(from, to))
					return
				}

				export := exported(t, file, period(from, to))
				for _, log := range []string{file, save(t, export)} {
					if r := judged(t, "ok", log, f.key, period(from, to)); r.Verified != int64(len(want)) {
						t.Errorf("%d lines are verified, want %d", r.Verified, len(want))
					}
				}

				judged(t, "ok", save(t, export), f.key)
				if len(without(want, export)) > 0 || len(without(export, lines)) > 0 || len(export) > len(want)+30 {
					t.Errorf("%d lines were exported for %d", len(export), len(want))
				}
			})
		}
	}

	judged(t, "doubt unverified", file, f.key, period(13, 15))
	if all := exported(t, file, file); !slices.Equal(all, lines) {
		t.Errorf("%d of %d lines were exported", len(all), len(lines))
	}
	expect(t, 2, "--until must be later", args(file, period(2, 2))...)
}

// No line of a period can be changed, removed, or moved out of it. Lines that are far from it do not matter.
func TestEditsAndThePeriod(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := day(f, fileSink)
	for _, p := range [][2]float64{{1, 3}, {7, 8}} {
		flags := period(p[0], p[1])
		export := exported(t, save(t, lines), flags)
		for i, line := range lines {
			edit := func(with ...string) string { return save(t, slices.Concat(lines[:i], with, lines[i+1:])) }
			switch {
			case len(between([]string{line}, p[0], p[1])) > 0:
				judged(t, "missing", edit(), f.key, flags)
				expect(t, 1, fmt.Sprintf("audit.jsonl:%d (", i+1), args(edit(edited(line)), f.key, flags)...)
				for _, day := range []string{"12T", "14T"} {
					expect(t, 1, "failed", args(edit(strings.ReplaceAll(line, "13T", day)), f.key, flags)...)
				}
				expect(t, 1, "failed", args(save(t, exported(t, edit(edited(line)), flags)), f.key)...)
			case len(between([]string{line}, 12, 14)) > 0:
				judged(t, "ok", edit(), f.key, flags)
				judged(t, "ok", edit(edited(line)), f.key, flags)
			}
		}

		for _, line := range export[:len(export)-1] {
			expect(t, 1, "failed", save(t, without(export, []string{line})), f.key, "--strict")
		}
	}
}

func TestPeriodOlderThanTheLog(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := day(f, fileSink)
	judged(t, "doubt expired", save(t, between(lines, 2, 99)), period(1, 4))
	judged(t, "doubt expired", save(t, between(lines, 4, 99)), period(3, 6))
	judged(t, "ok", save(t, between(lines, 1, 99)), period(3, 6))

	if r := judged(t, "ok", save(t, lines), period(-5, 3)); !strings.Contains(r.Verdict,
		"the log begins at 2026-01-13T00:00") {
		t.Errorf("verdict: got %q, want the log to begin at 00:00", r.Verdict)
	}

	// Without --since, the last line says where a log begins that was cut at a digest.
	export := save(t, exported(t, save(t, lines), period(2, 3)))
	if r := judged(t, "ok", export); !strings.Contains(r.Verdict, "whole only from 2026-01-13T01:30") {
		t.Errorf("verdict: got %q, want the log to be whole only from 01:30", r.Verdict)
	}
	judged(t, "doubt expired", export, period(0, 3))
	judged(t, "doubt empty", export, f.key, period(9, 10))
	judged(t, "doubt unsent", export, period(2, 1e6))
}

// The journal can be behind the log. Then the digest after a crash repeats a part of the run's own last digest.
func TestRepeatedDigest(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	crashed := workHours(f.start("a", topicSink, hour(0), nil), 0, 1)
	journal := *crashed
	next := f.start("a", topicSink, hour(3), &journal)
	workHours(crashed, 1, 2)
	stopped(next)

	for _, lines := range [][]string{linesOf(crashed, next), linesOf(next, crashed)} {
		export := clitest.RunWithStdin(strings.Join(lines, ""), args("audit", "export", period(1, 2))...)
		if r := judged(t, "ok", save(t, []string{export.Out}), f.key, period(1, 2)); r.Verified != 7 {
			t.Errorf("verified events: got %d, want 7", r.Verified)
		}
	}
}

// Digests overlap after a crash. The narrower one still verifies its lines when the start of the wider one has expired.
func TestWholeDigestInsideAnIncompleteOne(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	crashed := f.start("a", fileSink, hour(0), nil)
	crashed.Now = hour(1)
	crashed.Work(3)
	next := f.start("a", fileSink, hour(2), crashed)
	next.DigestPrevious(crashed, 4)
	stopped(next)

	all := linesOf(crashed, next)
	whole := judged(t, "ok", save(t, all), f.key)
	kept := all[1:]
	for name, lines := range map[string][]string{"log": kept, "export": exported(t, save(t, kept))} {
		got := judged(t, "doubt unverified", save(t, lines), f.key)
		if want := whole.Verified - 3; got.Verified != want {
			t.Errorf("verified events of the %s: got %d, want %d", name, got.Verified, want)
		}
	}

	for changed := 1; changed < int(crashed.Seq()); changed++ {
		lines := slices.Clone(all)
		lines[changed] = edited(lines[changed])
		judged(t, "changed", save(t, lines[1:]), f.key)
	}
}

// The line of a request at the end of the period is written after it, and may be the only one of its digest in it.
func TestLineJustAfterThePeriod(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	r := workHours(f.start("a", fileSink, hour(0), nil), 0, 1)
	r.Now = hour(1).Add(time.Second)
	r.Work(1)
	r.Digest()
	r.Work(1)
	r.Late(hour(1).Add(-time.Second))
	late := linesOf(r)[r.Seq()-1:]
	r.Stop()
	judged(t, "ok", save(t, linesOf(r)), period(0, 1))
	judged(t, "doubt late", save(t, without(linesOf(r), late)), period(0, 1))

	if !slices.Contains(exported(t, save(t, linesOf(r)), period(0, 1)), late[0]) {
		t.Error("the export lacks the late line")
	}
}

// The dump of a topic has lines in any order, and repeats some. It is larger than what an export keeps in memory.
// A run that is killed soon after its start has no digest for the line with which it has signed the run before it. That
// line is verified by the lines that it covers, so the export needs them.
func TestExportOfADigestForAnEarlierRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	first.Work(2)
	lines := linesOf(first, f.start("a", fileSink, hour(4), first))
	digest := timeOf(lines[len(lines)-1])

	only := []string{"--since", digest.Format(time.RFC3339Nano), "--until",
		digest.Add(time.Microsecond).Format(time.RFC3339Nano)}
	file := save(t, lines)
	for _, file := range []string{file, save(t, exported(t, file, only))} {
		expect(t, 0, "ok: 1 of 1 line ", args(file, f.key, only)...)
	}
}

func TestExportOfAPipe(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	r := f.start("a", "kafka:audit", hour(0), nil)
	r.Work(12_000)
	r.Stop()
	lines := linesOf(r)
	dump := slices.Concat(lines[1:], lines[100:200], []string{"hello\n"})
	rand.New(rand.NewPCG(1, 1)).Shuffle(len(dump), func(i, j int) { dump[i], dump[j] = dump[j], dump[i] })

	got := clitest.RunWithStdin(strings.Join(dump, "")+lines[0], "audit", "export")
	if got.Status != 0 || got.Out != string(r.Lines) ||
		!strings.Contains(got.Err, fmt.Sprint("exported ", len(lines), " lines")) {
		t.Errorf("export: got status %d and %d of %d bytes, want 0, the ordered log and its count: %s",
			got.Status, len(got.Out), len(r.Lines), got.Err)
	}
}

func TestExportKeepsWhatIsWrong(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := day(f, fileSink)[:20]
	for want, log := range map[string][]string{
		"conflict": slices.Concat(lines[:9], []string{edited(lines[12])}, lines[9:]),
		"changed":  slices.Concat(lines, []string{sortKeys(lines[3])}),
		"missing":  slices.Concat(lines[:9], lines[10:]),
	} {
		r := clitest.RunWithStdin(strings.Join(log, ""), "audit", "export", "-")
		if r.Status != 0 || !strings.Contains(r.Err, "failed: the first bad place") {
			t.Errorf("%s: got status %d, want 0 and the first bad place: %s", want, r.Status, r.Err)
		}
		judged(t, want, save(t, []string{r.Out}))
	}

	if r := clitest.RunWithStdin("", args("audit", "export", save(t, lines), period(-9, -8))...); r.Status != 1 ||
		r.Out != "" {
		t.Errorf("export of an empty period: got status %d, want 1 and no output: %s", r.Status, r.Out)
	}
}
