package findings

import (
	"encoding/json"
	"flag"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

var seeds = flag.Int("seeds", 2, "how many logs the random tests write for each case")

// seedCount returns how many logs a random test writes: weight times -seeds, or a fifth of that in a short run.
// Tests choose among up to three variants by the seed, and a short run keeps them all.
func seedCount(weight int) uint64 {
	all := weight * *seeds
	return uint64(testenv.Rounds(all, max(all/5, min(weight, 3))))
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
		if u := read(t, New(ledger.Options{}), lines).Used; u.Ranges != 0 || u.Runs != 1 || u.SequenceRuns != 3 {
			t.Errorf("usage in order %s: got %+v, want 0 ranges, 1 run and 3 sequence runs", order, u)
		}
	}
}

// Totals replace what does not fit, so the numbers stay right.
func TestLimitsKeepTheTotals(t *testing.T) {
	l, truth := Random(1, 500)
	lines := l.Lines()
	whole := read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{})
	small := New(ledger.Options{})
	small.Limits.Usage = ledger.Usage{Ranges: 200, Cells: 100, Runs: 400, Marks: 100, SequenceRuns: 10}
	small.Limits.Outcomes = 50

	limits := small.Limits.Usage
	for _, line := range lines {
		u := read(t, small, []string{line}).Used
		if u.Ranges > limits.Ranges || u.Cells > limits.Cells || u.Runs > limits.Runs || u.Marks > limits.Marks {
			t.Fatalf("usage: got %+v, want at most %+v", u, limits)
		}
	}

	got, want := small.Snapshot(ledger.ExternalFacts{}).Topics[0], whole.Topics[0]
	if got.Counts != want.Counts || got.Repeated != int64(len(truth["repeated"])) ||
		got.Lost != int64(len(truth["lost"])) || got.GivenUp != want.GivenUp {
		t.Errorf("topic totals under small limits:\n got %+v\nwant %+v", got, want)
	}
}

func TestLimitsAreReported(t *testing.T) {
	var l Log
	w := newTraffic(1)
	for i := range 100 {
		w.deliver(l.Member("pod-a"), float64(i), 1).Lapse(float64(i)+0.5, "connection_closed")
	}
	a := New(ledger.Options{})
	a.Limits.Ranges = 20
	if r := read(t, a, l.Lines()).Snapshot(ledger.ExternalFacts{}); brief(r) != "log_incomplete " {
		t.Errorf("findings: got %+v, want only log_incomplete", r.Findings)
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

	a := New(ledger.Options{})
	a.Limits.Members = 10
	if r := read(t, a, l.Lines()).Snapshot(ledger.ExternalFacts{}); len(r.Members) > 20 ||
		r.Topics[0].Accepted != 100 || len(r.Findings) > 0 {
		t.Errorf("got %d members in %+v, want at most 20, with 100 accepted and no findings", len(r.Members), r)
	}
}

func TestWindow(t *testing.T) {
	l, _ := Random(1, 100)
	l.Control("pod-0", 50, `"kind":"gap"`)
	a := New(ledger.Options{Window: 10 * time.Minute})
	for i, line := range l.Lines() {
		if read(t, a, []string{line}); i%50 == 0 {
			a.Snapshot(ledger.ExternalFacts{})
		}
	}

	now := ledger.ExternalFacts{Now: Time(300)}
	got, want := a.Snapshot(now), read(t, New(ledger.Options{}), l.Lines()).Snapshot(now)
	if !reflect.DeepEqual(got.Findings, want.Findings) || !reflect.DeepEqual(got.Members, want.Members) ||
		len(got.Findings) < 3 {
		t.Errorf("snapshots on the way have changed the result:\n%+v\n%+v", got.Findings, want.Findings)
	}

	r := a.Snapshot(ledger.ExternalFacts{Now: Time(1000)})
	if len(r.Findings)+len(r.Members)+len(r.Topics) > 0 {
		t.Errorf("report after the window: got %+v, want no findings, members or topics", r)
	}
}

// analyze checks that the analysis of any text ends.
func analyze(t *testing.T, log []byte) {
	for _, o := range []ledger.Options{{}, {Window: time.Minute, KeepRecords: true}} {
		a := New(o)
		addAll(a, log)
		if _, err := json.Marshal(a.Snapshot(ledger.ExternalFacts{})); err != nil {
			t.Error(err)
		}
		if s := a.Series("billing"); s != nil {
			s.Merged()
		}
		a.Records(ledger.OutcomeRepeated, ledger.ExternalFacts{})
	}
}

func TestDamagedNumbers(t *testing.T) {
	for seed := range seedCount(10) {
		analyze(t, Damaged(seed))
	}
}
