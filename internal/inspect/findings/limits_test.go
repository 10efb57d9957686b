package findings

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

var seeds = flag.Int("seeds", 2, "how many logs the random tests write for each case")

// counted counts what an Analyzer really keeps.
func (a *Analyzer) counted() (u usage) {
	for _, m := range a.members {
		for _, b := range m.batches {
			u.parts += len(b.parts)
		}
		for _, s := range m.series {
			u.cells += len(s.cells)
		}
	}
	for _, g := range a.groups {
		for _, t := range g.topics {
			u.totalCells += len(t.total.cells)
		}
	}
	for _, p := range a.partitions {
		u.runs += p.history.Len()
		u.bursts += len(p.bursts)
		u.marks += p.markers.Len() + p.letters.Len() + p.released.Len()
	}
	for _, s := range a.streams {
		u.numbers += s.read.Len()
	}
	return u
}

func TestHealthyLogTakesNoRoom(t *testing.T) {
	var l Log
	pods := threePods(&l)
	for i := range int64(300) {
		at := float64(i)
		d := pods[i%3].Deliver(at, 10*i, 10*i+9, 1)
		d.Part(d.First, d.First).Ack(at+0.1, "release")
		d.Part(d.First+1, d.Last).Ack(at+0.2, "accept")
		pods[(i+1)%3].Deliver(at+0.5, d.First, d.First, 2).Ack(at+0.6, "accept")
	}
	for order, lines := range orders(l.Lines()) {
		if u := read(t, New(Options{}), lines).counted(); u.parts != 0 || u.runs != 1 || u.numbers != 3 {
			t.Errorf("%s: %+v", order, u)
		}
	}
}

// Totals replace what does not fit, so the numbers stay right.
func TestLimitsKeepTheTotals(t *testing.T) {
	l, truth := randomLog(1, 500)
	lines := l.Lines()
	whole := read(t, New(Options{}), lines).Snapshot(Outside{})
	small := New(Options{})
	small.limits.usage = usage{parts: 200, cells: 100, runs: 400, marks: 100, numbers: 10}
	small.limits.outcomes = 50
	limits := small.limits.usage
	for _, line := range lines {
		u := read(t, small, []string{line}).used
		if u.parts > limits.parts || u.cells > limits.cells || u.runs > limits.runs || u.marks > limits.marks {
			t.Fatalf("%+v", u)
		}
	}
	if small.used != small.counted() {
		t.Errorf("%+v are counted, and %+v kept", small.used, small.counted())
	}
	got, want := small.Snapshot(Outside{}).Topics[0], whole.Topics[0]
	if got.Counts != want.Counts || got.Repeated != int64(len(truth[Repeated])) || got.Lost != int64(len(truth[Lost])) || got.GivenUp != want.GivenUp {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

func TestLimitsAreReported(t *testing.T) {
	var l Log
	w := newTraffic(1)
	for i := range 100 {
		w.deliver(l.Member("pod-a"), float64(i), 1).Lapse(float64(i)+0.5, "connection_closed")
	}
	a := New(Options{})
	a.limits.parts = 20
	if r := read(t, a, l.Lines()).Snapshot(Outside{}); brief(r) != "log_incomplete " {
		t.Errorf("%+v", r.Findings)
	}
}

func TestManyMembers(t *testing.T) {
	var l Log
	w, m := newTraffic(1), l.Member("pod-a")
	for i := range 100 {
		m.ID = fmt.Sprint(i)
		m.Client = fmt.Sprint("client-", i)
		w.work(m, float64(i), float64(i+1), 1, 1, 0)
	}
	a := New(Options{})
	a.limits.members = 10
	if r := read(t, a, l.Lines()).Snapshot(Outside{}); len(r.Members) > 20 || r.Topics[0].Accepted != 100 || len(r.Findings) > 0 {
		t.Errorf("%d members: %+v", len(r.Members), r)
	}
}

func TestWindow(t *testing.T) {
	l, _ := randomLog(1, 100)
	l.Control("pod-0", 50, `"kind":"gap"`)
	a := New(Options{Window: 10 * time.Minute})
	for i, line := range l.Lines() {
		if read(t, a, []string{line}); i%50 == 0 {
			a.Snapshot(Outside{})
		}
	}
	now := Outside{Now: Time(300)}
	got, want := a.Snapshot(now), read(t, New(Options{}), l.Lines()).Snapshot(now)
	if !reflect.DeepEqual(got.Findings, want.Findings) || !reflect.DeepEqual(got.Members, want.Members) || len(got.Findings) < 3 {
		t.Errorf("snapshots on the way have changed the result:\n%+v\n%+v", got.Findings, want.Findings)
	}
	r := a.Snapshot(Outside{Now: Time(1000)})
	left := len(a.members) + len(a.clients) + len(a.partitions) + len(a.groups) + len(a.streams) + len(a.outcomes) + len(a.totals) + len(a.gaps)
	if len(r.Findings)+len(r.Members)+len(r.Topics) > 0 || left > 0 || a.used != (usage{}) {
		t.Errorf("after the window: %d things, %+v, %+v", left, a.used, r)
	}
}

// analyze checks that the analysis of any text ends, and keeps count of its memory.
func analyze(t *testing.T, log []byte) {
	for _, o := range []Options{{}, {Window: time.Minute, KeepRecords: true}} {
		a := New(o)
		addAll(a, log)
		if _, err := json.Marshal(a.Snapshot(Outside{})); err != nil {
			t.Error(err)
		}
		a.Records(Repeated, Outside{})
		if a.used != a.counted() {
			t.Errorf("%+v are counted, and %+v kept", a.used, a.counted())
		}
	}
}

func TestDamagedNumbers(t *testing.T) {
	odd := []string{"0", "-1", "1", "7", "17", "255", "256", "65536", "4294967295", "9223372036854775806", "9223372036854775807", "null"}
	numbers := regexp.MustCompile(`"(first|last|count|seq|lock_ms|lock_timeout_ms|delivery_limit)":[\d.]+`)
	for seed := range uint64(*seeds * 10) {
		rng := rand.New(rand.NewPCG(seed, 3))
		l, _ := randomLog(seed, 5)
		lines := l.Lines()
		rng.Shuffle(len(lines)*int(seed%2), reflect.Swapper(lines))
		analyze(t, []byte(numbers.ReplaceAllStringFunc(strings.Join(lines, ""), func(member string) string {
			if rng.IntN(8) > 0 {
				return member
			}
			key, _, _ := strings.Cut(member, ":")
			return key + ":" + odd[rng.IntN(len(odd))]
		})))
	}
}
