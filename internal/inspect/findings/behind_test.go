package findings

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// Ten records arrive each second, and a member finishes five, in batches of 120. One of them ends between the two
// surveys. The log has only one of the two members, so the rate is that of the brokers.
func TestOneLargeBatchDoesNotShowThatABacklogDrains(t *testing.T) {
	t.Parallel()
	l := &logtest.Log{Lock: 60}
	m := l.Member("pod-a")
	for i := range int64(11) {
		m.Deliver(float64(24*i), 120*i, 120*i+119, 1).Ack(float64(24*i+24), "accept")
	}

	m.Deliver(264, 1320, 1439, 1)
	rates := flow{arrive: 10, members: 2}
	earlier, latest := rates.survey(285), rates.survey(290)
	for survey, settled := range map[*sharelag.Snapshot]int64{earlier: 1320, latest: 1440} {
		g := survey.Groups["billing"]
		g.Members[0].ID = m.ID
		g.Partitions[0].Start = settled
		*g.Partitions[0].Lag -= settled
	}

	latest.Earlier = earlier
	got := read(t, New(ledger.Options{}), l.Lines()).
		Snapshot(ledger.ExternalFacts{Brokers: latest, OneProxy: true}).Topics[0]
	if got.Checks[KeepsUp] == OK {
		t.Errorf("keeps up is ok: %s; want another answer", got.Reasons[KeepsUp])
	}
}
