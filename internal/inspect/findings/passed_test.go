package findings

import (
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestReplayHasItsOwnTimeInAnyOrderOfFiles(t *testing.T) {
	t.Parallel()
	before := newSteadyQueue()
	after := &steadyQueue{Consumer: new(Log).Member("pod-b"), at: 104}
	after.flow(100)

	for _, lines := range [][]string{slices.Concat(before.Lines(), after.Lines()),
		slices.Concat(after.Lines(), before.Lines())} {
		for since, want := range map[float64]int64{0: 100, 103: 100, 155: 50} {
			found := ofKind(read(t, New(ledger.Options{Since: Time(since)}), lines).Snapshot(ledger.ExternalFacts{}),
				Repeated)
			if len(found) != 1 || found[0].Records != want || !found[0].Since.Equal(Time(max(since, 105))) {
				t.Errorf("repeated findings since %v: got %+v, want one with %d records since %v s",
					since, found, want, max(since, 105))
			}
		}
	}
}

func TestRecordsBeforeALateFirstDeliveryAreNotAccountedFor(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.flow(100)
	added := &steadyQueue{Consumer: q.Consumer, at: 170, next: 70}
	added.Partition = 1
	added.flow(30)

	for arrived, want := range map[int64]CheckResult{100: NotChecked, 30: OK} {
		outside := standing{at: 201, start: 200, end: 200}.brokers(q.Consumer)
		told := standing{at: 201, start: 100, end: 100}.brokers(q.Consumer).Brokers.Groups["billing"].Partitions[0]
		told.Partition = 1
		told.Log.Arrived = []int64{10, 30, 30, arrived, 100}
		g := outside.Brokers.Groups["billing"]
		g.Partitions = append(g.Partitions, told)
		if r := reportOn(q.String(), ledger.Options{}, outside); r.Checks[Accounted] != want {
			t.Errorf("accounted with %d arrivals in two minutes: got %v, want %s", arrived, r.Topics[0].Reasons, want)
		}
	}
}

func TestRecordThatMayStillBeLockedIsNotUnseen(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.next++
	q.flow(15)

	for told, want := range map[*standing]CheckResult{
		{at: 116, start: 100, end: 116, lag: 1}: NotChecked,
		{at: 116, start: 116, end: 116}:         Found,
	} {
		if r := reportOn(q.String(), ledger.Options{}, told.brokers(q.Consumer)); r.Checks[Accounted] != want {
			t.Errorf("accounted with %+v: got %v, want %s", told, r.Topics[0].Reasons, want)
		}
	}
}

func TestPartitionThatAnAbsentGroupHasNotBegun(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	outside := standing{at: 101, start: 100, end: 100}.brokers(q.Consumer)
	added := standing{at: 101, start: -1, end: 30}.brokers(q.Consumer).Brokers.Groups["billing"].Partitions[0]
	added.Partition = 1
	added.Lag = nil
	added.Log.Start = 30
	g := outside.Brokers.Groups["billing"]
	g.Partitions = append(g.Partitions, added)
	g.Members = nil

	if r := reportOn(q.String(), ledger.Options{}, outside); r.Checks[Accounted] != NotChecked {
		t.Errorf("checks: got %v, want accounted not_checked", r.Topics[0].Reasons)
	}
}

func TestRecordThatComesWhileTheLogIsReadIsNotUnseen(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.next++
	q.flow(15)
	outside := standing{at: 116, start: 116, end: 116}.brokers(q.Consumer)
	outside.Brokers.Earlier = standing{at: 116, start: 100, end: 116, lag: 1}.brokers(q.Consumer).Brokers.Earlier
	if r := reportOn(q.String(), ledger.Options{Sink: "kafka:audit"}, outside); r.Checks[Accounted] != NotChecked {
		t.Errorf("checks: got %v, want accounted not_checked", r.Topics[0].Reasons)
	}
}
