package ledger

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

func TestViewLacksWhatChangesALedger(t *testing.T) {
	readOnly := []string{"OffsetLookupTimes", "Groups", "IsSelected", "IsChosen"}
	view := reflect.TypeFor[*View]()
	for method := range reflect.TypeFor[*Ledger]().Methods() {
		if _, shared := view.MethodByName(method.Name); shared && !slices.Contains(readOnly, method.Name) {
			t.Errorf("a View has %s, want only %v of a Ledger's methods", method.Name, readOnly)
		}
	}
}

// The truth of a random log says what each offset has come to. Views in between must not change that.
func TestBalanceOfRandomLogs(t *testing.T) {
	const batches = 100
	for seed := range uint64(testenv.Rounds(10, 4)) {
		l, truth := logtest.Random(seed, batches)
		want := Balance{Lost: int64(len(truth["lost"]))}
		for offset := range maps.Keys(truth["rejected"]) {
			if !truth["lost"][offset] {
				want.DeadLetter++
			}
		}
		want.Accepted = 10*batches - want.Lost - want.DeadLetter

		a := New(Options{})
		for i, e := range parse(t, l) {
			a.Add(e)
			if i%50 == 0 {
				a.View(ExternalFacts{})
			}
		}
		expectBalance(t, a.View(ExternalFacts{}), want)
	}
}

func TestRecordsAreCountedOnce(t *testing.T) {
	const records = 151
	l := new(logtest.Log)
	deliverAgain(l.Member("pod-a"), 0, records-1, logtest.Limit).Ack(6, "release")
	v := viewOf(t, l, Options{}, ExternalFacts{})
	all := v.Topics()[0].Work().SumOverlapping(0, v.End.Add(micros.Second))
	if all.Released != records*logtest.Limit {
		t.Errorf("%d deliveries were released, want %d", all.Released, records*logtest.Limit)
	}
	if got := all.Distinct.failed.Records(); got != records {
		t.Errorf("%d records have failed, want %d", got, records)
	}
}
