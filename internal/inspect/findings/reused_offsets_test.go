package findings

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestReusedOffsetsAreNotAccountedFor(t *testing.T) {
	t.Parallel()
	for want, reusedFrom := range map[CheckResult]*int64{OK: nil, NotChecked: new(int64(500))} {
		l := thousandAccepted()
		facts := standing{at: 100, start: 1000, end: 1000}.brokers(l.Member("pod-a"))
		partition := &facts.Brokers.Groups["billing"].Partitions[0]
		partition.Log.ReusedFrom = reusedFrom

		analyzer := read(t, New(ledger.Options{}), l.Lines())
		if got := analyzer.Snapshot(facts).Checks[Accounted]; got != want {
			t.Errorf("got the accounting %q, want %q", got, want)
		}
		if at, _ := analyzer.DeliveryTimes()(partition, 500); at.Before(Time(50)) || at.After(Time(100)) {
			t.Errorf("got %v as the time by which offset 500 was delivered, want one from %v on", at, Time(50))
		}
	}
}
