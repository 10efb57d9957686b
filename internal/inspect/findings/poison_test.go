package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestPoisonWithManyNeighboursSuggestsSmallerBatches(t *testing.T) {
	t.Parallel()
	for neighbours, wantRule := range map[int64]bool{100: true, 5: false} {
		l := &Log{Version: "0.15.0"}
		for i := range int64(100) {
			l.Member("pod-a").Deliver(float64(i), 10*i, 10*i+9, 1).Ack(float64(i)+0.5, "accept")
		}
		for i, m := range threePods(l) {
			last := int64(1000)
			if i < 2 { // the broker makes later batches smaller
				last += neighbours
			}
			m.Deliver(float64(100+11*i), 1000, last, i+1).Expire()
		}

		brokers := standing{at: 200, start: 1000, lag: neighbours + 1, end: 1001 + neighbours}.brokers(l.Member("pod-a"))
		poison := ofKind(read(t, New(ledger.Options{}), l.Lines()).Snapshot(brokers), Poison)
		if len(poison) != 1 || strings.Contains(poison[0].Rule, "max_records: 10") != wantRule {
			t.Errorf("%d neighbours: got %+v, want one poison finding, and a rule: %t", neighbours, poison, wantRule)
		}
	}
}

func TestKillsOfAProxyMakeNoPoisonRecord(t *testing.T) {
	t.Parallel()
	for isKilled, want := range map[bool]int{true: 0, false: 1} {
		l := thousandAccepted()
		for i, pod := range []string{"pod-b", "pod-c"} {
			at := float64(100 + 20*i)
			delivery := l.Member(pod).Deliver(at, 1000, 1000, i+1)
			if isKilled {
				l.Member(pod).Crash(at + 2)
			} else {
				delivery.Expire()
			}
		}
		l.Member("pod-a").Deliver(200, 1001, 1010, 1).Ack(201, "accept")

		if got := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Poison); len(got) != want {
			t.Errorf("killed %t: got %+v, want %d poison findings", isKilled, got, want)
		}
	}
}
