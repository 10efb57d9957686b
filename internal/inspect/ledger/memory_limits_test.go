package ledger

import (
	"bytes"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// counted counts what a Ledger really keeps.
func (ledger *Ledger) counted() (u Usage) {
	for _, m := range ledger.members {
		for _, b := range m.batches {
			u.Ranges += len(b.ranges)
		}
		for _, s := range m.Series {
			u.Cells += len(s.Cells)
		}
	}

	for _, g := range ledger.GroupsByName {
		for _, t := range g.Topics {
			u.TotalCells += len(t.Total.Cells)
		}
	}

	for _, p := range ledger.partitions {
		u.Runs += p.History.Len()
		u.Stamps += p.accepts.Len() + p.discards.Len()
		u.Bursts += len(p.bursts)
		u.Marks += p.markers.Len() + p.endings.Len() + p.released.Len()
	}

	for _, s := range ledger.Streams {
		u.SequenceRuns += s.readSequences.Len()
	}
	return u
}

func (ledger *Ledger) readAndCount(t *testing.T, log []byte) {
	t.Helper()
	for line := range bytes.Lines(log) {
		if e, err := story.Parse(line); err == nil {
			ledger.Add(e)
		}
	}
	ledger.View(ExternalFacts{})
	if ledger.Used != ledger.counted() {
		t.Errorf("memory usage: got the counters %+v, want what is really kept, %+v", ledger.Used, ledger.counted())
	}
}

func TestMemoryIsCounted(t *testing.T) {
	l, _ := logtest.Random(1, 500)
	small := New(Options{})
	small.Limits.Usage = Usage{Ranges: 200, Cells: 100, Runs: 400, Marks: 100, SequenceRuns: 10}
	small.Limits.Outcomes = 50
	small.readAndCount(t, []byte(l.String()))
	for seed := range uint64(testenv.Rounds(20, 5)) {
		New(Options{}).readAndCount(t, logtest.Damaged(seed))
		New(Options{Window: time.Minute, KeepRecords: true}).readAndCount(t, logtest.Damaged(seed))
	}
}

func TestWindowForgetsEverything(t *testing.T) {
	l, _ := logtest.Random(1, 100)
	l.Control("pod-0", 50, `"kind":"gap"`)
	for _, confirmed := range []string{"true", "false"} {
		l.Member("pod-0").Requests(10, 20, 5, `"api":"ShareFetch","error_code":29,"confirmed":`+confirmed)
	}

	a := New(Options{Window: 10 * time.Minute})
	a.readAndCount(t, []byte(l.String()))
	a.View(ExternalFacts{Now: logtest.Time(1000)})

	left := len(a.members) + len(a.clients) + len(a.partitions) + len(a.GroupsByName) + len(a.Streams) +
		len(a.deliveryEnds) + len(a.totals) + len(a.Gaps) +
		len(a.Activities) + len(a.refusals) + len(a.unconfirmedRefusals)
	if left > 0 || a.Used != (Usage{}) || a.timelineBudget != (timeline.Budget{}) {
		t.Errorf("after the window: got %d entries and the usage %+v, want nothing left", left, a.Used)
	}
}
