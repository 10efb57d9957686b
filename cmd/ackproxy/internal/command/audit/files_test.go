package audit

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// A line that looks like ours and cannot be read never makes a run older or smaller.
func TestUnreadableLines(t *testing.T) {
	t.Parallel()
	r := workHours(newFleet(t).start("a", fileSink, hour(0), nil), 0, 3)
	r.Stop()

	lines := linesOf(r)
	n := len(lines)
	for name, edit := range map[string][]string{
		"times":       {"13T", "13 ", "accept", "reject"},
		"ids":         {`"id":"0`, `"id":"?`, "13T", "13 "},
		"numbers":     {`"seq":`, `"seq":"`},
		"stream":      {`"stream"`, `"Stream"`},
		"type":        {`"type"`, `"typ"`},
		"version":     {`{"v":1,"type"`, `{"v":2,"type"`},
		"no version":  {`{"v":1,"type"`, `{"type"`},
		"syntax":      {`"proxy":{`, `"proxy"{`},
		"other types": {`"sinks":[`, `"sinks":[1,`, `"proxy":{`, `"proxy":{"x":1,`},
	} {
		for part, r := range map[string][2]int{
			"all":       {0, n},
			"first":     {0, 1},
			"beginning": {0, 8},
			"last":      {n - 1, n},
			"end":       {n - 9, n},
		} {
			t.Run(name+"/"+part, func(t *testing.T) {
				expect(t, 1, "failed", save(t, replaced(lines, r[0], r[1], edit...)))
			})
		}
	}

	judged(t, "changed", save(t, append(slices.Clone(lines[:n-1]), sortKeys(lines[n-1]))))
	judged(t, "missing", save(t, slices.Concat([]string{lines[0][:200] + "\n"}, lines[1:])))
	judged(t, "missing", save(t, slices.Concat(lines[:n-2], []string{lines[n-2][:200] + "\n", lines[n-1][:200]})))

	old := slices.Collect(strings.Lines(string(must(os.ReadFile(clitest.Path("policy/audit/testdata/golden.jsonl"))))))
	judged(t, "changed", save(t, replaced(old, 2, 3, "15T", "15 ")))
}

func TestTornLines(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	crashed := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	for _, length := range []int{3, 60, 400} {
		torn := linesOf(workHours(&logtest.Run{Proxy: crashed.Proxy}, 2, 3))[0][:length]
		judged(t, "doubt torn", save(t, append(linesOf(crashed), torn)))
		judged(t, "ok", save(t, append(linesOf(crashed), torn)), period(0, 1))

		next := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: hour(3)}}
		next.Control("start",
			fmt.Sprintf(`,"sinks":[%q],"digest_every_ms":1,"previous":[{"sink":%[1]q,"ended":"cut_off","stream":%q,"seq":%d,"torn":true}]`,
				fileSink, crashed.Stream(), crashed.Seq()))
		next.Stop()
		file := save(t, slices.Concat(linesOf(crashed), []string{torn + "\n"}, linesOf(next)))
		judged(t, "ok", file)
		if got := exported(t, file); !slices.Equal(got, linesOf(crashed, next)) {
			t.Errorf("export: got %d lines, want exactly the events of both runs", len(got))
		}
	}
}

// A full disk can cut a line just before its line end. The next run calls it torn, and makes it whole by ending it.
func TestLineThatLackedOnlyItsEnd(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	killed := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	found := killed.Seq()
	killed.Work(1)
	lines := linesOf(killed)
	next := func(torn bool) []string {
		r := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: hour(3), Restarts: 9}}
		r.Control("start",
			fmt.Sprintf(`,"sinks":[%q],"digest_every_ms":1,"previous":[{"sink":%[1]q,"ended":"cut_off","stream":%q,"seq":%d,"torn":%t}]`,
				fileSink, killed.Stream(), found, torn))
		return linesOf(stopped(r))
	}

	judged(t, "doubt unverified", save(t, slices.Concat(lines[:found+1], next(true))))
	judged(t, "inserted", save(t, slices.Concat(lines[:found+1], next(false))))
	judged(t, "inserted", save(t, slices.Concat(lines[:found+2], next(true))))
}

func TestGapLines(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lastLineHas := func(r result, text string) {
		t.Helper()
		if !strings.Contains(r.Verdict, text) {
			t.Errorf("%q lacks %q", r.Verdict, text)
		}
	}

	r := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	r.Now = hour(2.5)
	r.Lose(fileSink, 311)
	workHours(r, 3, 6).Stop()

	lines := linesOf(r)
	for _, part := range [][]string{lines, between(lines, 2, 9)} { // the lines before the loss have expired
		got := judged(t, "lost", save(t, part))
		lastLineHas(got, "the sink lost 622 events")
		if got.Lost != 622 || len(got.Gaps) != 1 || got.ProblemCount != 1 {
			t.Errorf("verify: got %+v, want 622 lost events, 1 gap and 1 problem", got)
		}
	}

	judged(t, "lost", save(t, lines), period(2, 3))
	judged(t, "ok", save(t, lines), period(0, 1))
	judged(t, "ok", save(t, lines), period(5, 6))
	judged(t, "lost", save(t, exported(t, save(t, lines), period(2, 3))))

	// The next run reports what a run has lost that left no line at all.
	next := f.start("a", fileSink, hour(7), nil)
	next.Control("gap", `,"reason":"sink_error","sink":"`+fileSink+
		`","first_seq":1,"last_seq":9,"lost":{"share.ack":8}},"recovered_from":"a/gone","x":{"y":1`)
	next.Stop()
	lastLineHas(judged(t, "lost", save(t, linesOf(next))), "lost 8 events")

	for members, want := range map[string][2]string{
		`gap ,"reason":"queue_full","lost":{"share.ack":5,"share.acquire":2}`: {"doubt dropped",
			"dropped 7 events"},
		`gap ,"reason":"of a later release","lost":{"share.new":3}`: {"doubt dropped",
			"dropped 3 events"},
		`gap ,"reason":"sink_error","sink":"` + fileSink +
			`","first_seq":2,"last_seq":3,"lost":{"a.b":2}`: {"ok", "2 events whose lines are there"},
		`missed ,"outcomes":4`: {"doubt dropped", "dropped 4 events"},
		`gap ,"reason":"stopped","sink":"` + fileSink +
			`","lost":{"share.ack":6}`: {"lost", "lost 6 events"},
		`gap ,"reason":"sink_error","sink":"kafka:a","first_seq":2,"last_seq":4,"lost":{"a.b":3}`: {"ok",
			"another sink lost 3 events"},
	} {
		r := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
		kind, members, _ := strings.Cut(members, " ")
		r.Control(kind, members)
		r.Stop()
		lastLineHas(judged(t, want[0], save(t, linesOf(r))), want[1])
	}
}

// The numbers of a gap only enclose its lines, and a gap of another sink excuses nothing.
func TestRemovalAmongTheNumbersOfAGap(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for sink, want := range map[string]string{fileSink: "lost", "kafka:audit": "missing"} {
		r := workHours(f.start("a", fileSink, hour(0), nil), 0, 3)
		r.Control("gap", `,"reason":"sink_error","sink":"`+sink+`","first_seq":3,"last_seq":20,"lost":{"share.ack":2}`)
		lines := linesOf(stopped(r))
		file := save(t, slices.Delete(lines, 10, 11))
		judged(t, want, file)
		expect(t, 1, "audit.jsonl:11: line 11 of "+r.Stream()+" is missing before this place", file)
	}
}

// A file that was rotated while no proxy ran has no entry for the earlier run. Another sink or a digest still names it.
func TestRunBeforeANewFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	first := stopped(workHours(f.start("a", fileSink, hour(0), nil), 0, 2))
	crashed := workHours(f.start("a", fileSink, hour(2), first), 2, 4)
	last := stopped(workHours(f.start("a", "stdout", hour(4), crashed), 4, 6))
	judged(t, "ok", save(t, linesOf(first, crashed, last)), f.key, period(1, 5))
	judged(t, "missing", save(t, linesOf(first, last)), f.key, period(1, 5))
	judged(t, "doubt expired", save(t, linesOf(last)), f.key, period(1, 5))

	next := &logtest.Run{Proxy: logtest.Proxy{Name: "a", Now: hour(7)}}
	next.Control("start",
		fmt.Sprintf(`,"sinks":[%q,"kafka:a"],"digest_every_ms":1,"previous":[{"sink":%[1]q,"ended":"unknown"},{"sink":"kafka:a","ended":"stopped","stream":%q,"seq":%d}]`,
			fileSink, last.Stream(), last.Seq()))
	stopped(next)
	judged(t, "ok", save(t, linesOf(last, next)), period(5, 8))
	judged(t, "doubt expired", save(t, linesOf(next)), period(5, 8))

	unlinked := stopped(f.start("a", fileSink, hour(3), nil))
	if r := judged(t, "ok", save(t, linesOf(first, unlinked))); !strings.Contains(r.Verdict,
		"1 run without a link to the run before") {
		t.Errorf("verdict: got %q, want 1 run without a link", r.Verdict)
	}
	judged(t, "missing", save(t, linesOf(first, crashed, next)), period(1, 8))
}

// Expiry can take the start line and all digests of a run, while the next digest is still to come or is lost.
func TestLinesBetweenTwoDigests(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	r := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	r.Now = hour(2.5)
	r.Work(3)
	left := between(linesOf(r), 2, 3)
	expect(t, 1, "failed: 0 of 6 lines are verified", save(t, left), f.key)

	next := f.start("a", fileSink, hour(4), nil)
	gap := fmt.Sprintf(
		`,"reason":"sink_error","sink":%q,"first_seq":%d,"last_seq":%d,"lost":{"share.ack":8},"from":%q,"to":%[4]q`,
		fileSink, r.Seq()+1, r.Seq()+9, hour(3.5).Format(time.RFC3339))
	next.Control("gap", fmt.Sprintf(`%s},"recovered_from":%q,"x":{"y":1`, gap, r.Stream()))
	file := save(t, slices.Concat(left, linesOf(stopped(next))))
	judged(t, "lost", file, f.key)
	judged(t, "doubt unverified", file, f.key, period(2, 3))
	judged(t, "doubt unverified", save(t, exported(t, file, period(2, 3))), f.key, period(2, 3))

	var tooMany []string // for one digest
	for i := range auditdigest.MaxLines + 1 {
		tooMany = append(tooMany, strings.Replace(left[0], `"seq":16`, fmt.Sprint(`"seq":`, 16+i), 1))
	}
	judged(t, "signature", save(t, tooMany), f.key)
}

// The gap line that a run writes for a killed one shows that it gave out higher numbers, but not that the sink ever got
// those before the gap. The events of such lines are written again.
func TestNumbersThatDiedInMemory(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	killed := workHours(f.start("a", fileSink, hour(0), nil), 0, 2)
	killed.Now = hour(2.5)
	killed.Work(3)
	next := f.start("a", fileSink, hour(4), killed)
	gap := fmt.Sprintf(
		`,"reason":"sink_error","sink":%q,"first_seq":%d,"last_seq":%d,"lost":{"share.ack":8},"from":%q,"to":%[4]q`,
		fileSink, killed.Seq()+13, killed.Seq()+20, hour(3.5).Format(time.RFC3339))
	next.Control("gap", fmt.Sprintf(`%s},"recovered_from":%q,"x":{"y":1`, gap, killed.Stream()))
	stopped(next)

	file := save(t, linesOf(killed, next))
	for _, file := range []string{file, save(t, exported(t, file))} {
		if r := judged(t, "lost", file, f.key); r.ProblemCount != 1 || r.Lost != 8 {
			t.Errorf("verify: got %+v, want 1 problem and 8 lost events", r)
		}
	}

	judged(t, "doubt unsent", file, f.key, period(2, 3))

	lines := linesOf(killed)
	expect(t, 1, fmt.Sprintf("line %d of %s", killed.Seq(), killed.Stream()),
		save(t, slices.Concat(lines[:len(lines)-1], linesOf(next))))
}

func TestRepeatedLines(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	for sink, want := range map[string]string{"stdout": "ok", fileSink: "inserted"} {
		lines := linesOf(stopped(workHours(f.start("a", sink, hour(0), nil), 0, 2)))
		judged(t, want, save(t, slices.Concat(lines[:6], lines[3:])))
	}
}

// Proxies on one host have the same name. The files of one say nothing about those of another.
func TestSeveralProxiesOnAHost(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	early := workHours(f.start("host", "file:a.jsonl", hour(0), nil), 0, 1)
	early.Stop()
	other := workHours(f.start("host", "file:b.jsonl", hour(2), nil), 2, 5)
	dir := t.TempDir()
	judged(t, "doubt expired", saveAs(dir, "a.jsonl", linesOf(early)),
		saveAs(dir, "b.jsonl", linesOf(other)[3:]), f.key)

	next := workHours(f.start("pod-2", "file:a.jsonl", hour(2), early), 2, 5)
	last := workHours(f.start("pod-3", "file:a.jsonl", hour(6), next), 6, 7)
	judged(t, "ok", saveAs(dir, "a.jsonl", linesOf(early, next, last)), f.key)
	judged(t, "ok", saveAs(dir, "a.jsonl", linesOf(next, last)), f.key)
	judged(t, "missing", saveAs(dir, "a.jsonl", linesOf(early, last)), f.key)
	judged(t, "missing", saveAs(dir, "a.jsonl", slices.Concat(linesOf(early), linesOf(next)[7:])), f.key)
}

func compressed(lines []string) string {
	var b bytes.Buffer
	w := must(zstd.NewWriter(&b))
	must(w.Write([]byte(strings.Join(lines, ""))))
	must(0, w.Close())
	return b.String()
}

// The shell expands audit.jsonl* at one step of a rotation, and the command starts at the same step or a later one.
func TestEveryStepOfARotation(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := linesOf(workHours(f.start("a", fileSink, hour(0), nil), 0, 5))
	part := func(h float64) []string { return between(lines, h, h+1) }
	text := func(h float64) string { return strings.Join(part(h), "") }
	old := func(h int) string { return fmt.Sprintf("-2026-01-13T0%d-59-00.000-size", h) }
	type files map[string]string // by what follows audit.jsonl

	z := func(h float64) string { return compressed(part(h)) }
	for name, steps := range map[string][]files{
		"ackproxy": {
			{old(0) + ".zst": z(0), old(1) + ".zst": z(1), old(2) + ".zst": z(2), "": text(3)},
			{old(0) + ".zst": z(0), old(1) + ".zst": z(1), old(2) + ".zst": z(2), old(3): text(3)},
			{old(0) + ".zst": z(0), old(1) + ".zst": z(1), old(2) + ".zst": z(2), old(3): text(3), "": ""},
			{
				old(1) + ".zst":     z(1),
				old(2) + ".zst":     z(2),
				old(3):              text(3),
				old(3) + ".zst.tmp": z(3)[:50],
				"":                  text(4),
			},
			{
				old(1) + ".zst":         z(1),
				old(2) + ".zst":         z(2),
				old(3):                  text(3),
				old(3) + ".zst.tmp.zst": compressed([]string{z(3)[:50]}),
				"":                      text(4),
			},
			{old(1) + ".zst": z(1), old(2) + ".zst": z(2), old(3): text(3), old(3) + ".zst": z(3), "": text(4)},
			{old(1) + ".zst": z(1), old(2) + ".zst": z(2), old(3) + ".zst": z(3), "": text(4)},
		},
		"logrotate": {
			{".3.zst": z(0), ".2.zst": z(1), ".1": text(2), "": text(3)},
			{".3.zst": z(0), ".2.zst": z(1), ".1": text(2), ".1.zst": "", "": text(3)},
			{".3.zst": z(0), ".2.zst": z(1), ".1": text(2), ".1.zst": z(2)[:50], "": text(3)},
			{".4.zst": z(0), ".2.zst": z(1), ".1.zst": z(2), "": text(3)},
			{".4.zst": z(0), ".3.zst": z(1), ".2.zst": z(2), "": text(3)},
			{".4.zst": z(0), ".3.zst": z(1), ".2.zst": z(2), ".1": text(3)},
			{".3.zst": z(1), ".2.zst": z(2), ".1": text(3), "": text(4)},
		},
	} {
		for i, listed := range steps {
			for j, found := range steps[i:] {
				t.Run(fmt.Sprint(name, i, "-", i+j), func(t *testing.T) {
					dir := t.TempDir()
					for ending, content := range found {
						saveAs(dir, "audit.jsonl"+ending, []string{content})
					}

					var names []string
					for ending := range listed {
						names = append(names, filepath.Join(dir, "audit.jsonl"+ending))
					}

					slices.Sort(names)
					if r := judged(t, "ok", names, f.key, period(2.7, 4)); r.Lines != 7 || r.Repeated > 0 {
						t.Errorf("verify: got %d events and %d repeated, want 7 and 0", r.Lines, r.Repeated)
					}

					expect(t, 0, "lines are verified", names...)

					// explain, tail and report read files like this.
					read := ""
					src := source.Files(names, nil, func(warning string) {
						if !strings.Contains(warning, "has just expired") && !strings.Contains(warning, "is read too") {
							t.Errorf("unexpected warning: %s", warning)
						}
					})
					defer src.Close()

					err := source.Each(src, func(b source.Batch) error {
						read += string(b.Lines)
						return nil
					})
					for _, line := range between(lines, 1, 4) {
						if n := strings.Count(read, line); n != 1 || err != nil {
							t.Fatalf("an event was read %d times (error %v), want once", n, err)
						}
					}
				})
			}
		}
	}
}

func TestFilesThatAreNotThere(t *testing.T) {
	t.Parallel()
	lines := linesOf(workHours(newFleet(t).start("a", fileSink, hour(0), nil), 0, 3))
	dir := t.TempDir()
	current := saveAs(dir, "audit.jsonl", between(lines, 2, 3))
	oldest := saveAs(dir, "audit.jsonl-20260113", between(lines, 0, 1))
	judged(t, "missing", current, oldest)
	expect(t, 1, "no such file", current, oldest, current+"-20260114")
	expect(t, 1, "no such file", current+".7")
	expect(t, 1, "no such file", current, current+"x")
	expect(t, 1, "unexpected EOF", current, oldest,
		saveAs(dir, "audit.jsonl-20260114.zst", []string{compressed(between(lines, 1, 2))[:99]}))
}

func TestWhileAProxyRotates(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sink := audit.Sink{
		Type:   audit.File,
		Path:   dir + "/audit.jsonl",
		Rotate: &audit.Rotate{MaxBytes: 20_000, MaxFiles: 30, Compress: "zstd"},
	}

	a := must(audit.New(audit.Config{
		Sinks:  []audit.Sink{sink},
		Digest: audit.Digest{Every: 20 * time.Millisecond},
	}))
	defer a.Close(t.Context())

	done := make(chan struct{})
	var writing sync.WaitGroup
	defer writing.Wait()
	defer close(done)

	writing.Go(func() {
		for i := int64(0); ; i++ {
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
				a.Delivered(&policy.Delivery{
					Client:   &policy.Client{Conn: &policy.Conn{}},
					Group:    "billing",
					Acquired: []policy.Acquisition{{First: i, Last: i, DeliveryCount: 1, Acquired: time.Now()}},
				})
			}
		}
	})

	for rotated := map[string]bool{}; len(rotated) < 40 && !t.Failed(); time.Sleep(time.Millisecond) {
		names := must(filepath.Glob(sink.Path + "*"))
		if len(names) < 3 {
			continue
		}
		rotated[names[len(names)-1][:len(sink.Path)+24]] = true
		expect(t, 0, "lines are verified", names...)
	}
}

// manyRuns returns a log in which each run has lost its beginning.
func manyRuns(n int) string {
	var log bytes.Buffer
	for i := range n {
		r := logtest.Run{Proxy: logtest.Proxy{Name: fmt.Sprint("pod-", i%100), Restarts: i, Now: tuesday}}
		r.Start("stdout", nil)
		r.Lines = nil
		r.Work(1)
		r.Stop()
		log.Write(r.Lines)
	}
	return log.String()
}

// BenchmarkRuns shows that the time for a run does not grow with the number of runs.
func BenchmarkRuns(b *testing.B) {
	for _, n := range []int{2000, 20_000, 200_000} {
		log := manyRuns(n)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			for b.Loop() {
				clitest.RunWithStdin(log, "audit", "verify", "-")
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*n), "µs/run")
		})
	}
}

func TestManyRuns(t *testing.T) {
	t.Parallel()
	runs := testenv.Rounds(20_000, 4000)
	r := clitest.RunWithStdin(manyRuns(runs), "audit", "verify", "-")
	if r.Status != 0 || !strings.Contains(r.Out, fmt.Sprintf("of %d lines", 3*runs)) ||
		strings.Count(r.Out, "\n") > 50 {
		t.Errorf("verify: got status %d, want 0 and at most 50 lines about all events: %.2000s%s",
			r.Status, r.Out, r.Err)
	}
}

func TestBeforeTheFirstDigest(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	killed := f.start("a", fileSink, hour(0), nil)
	killed.Work(1)
	expect(t, 1, "try again after its first digest", save(t, linesOf(killed)), f.key)

	// The last line of the next run is verified, because it is the digest of the killed one.
	next := f.start("a", fileSink, hour(1), killed)
	expect(t, 0, "1 line of "+next.Stream()+
		" is not verified, and no digest covers the lines from 1 on: it is still to come",
		save(t, linesOf(killed, next)), f.key)
}
