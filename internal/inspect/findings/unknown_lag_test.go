package findings

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// partialResponses has the ways in which the brokers describe a partition only in part.
var partialResponses = []func(*sharelag.Partition){
	func(p *sharelag.Partition) { p.Log.Arrived = nil },
	func(p *sharelag.Partition) { p.Log = nil },
	func(p *sharelag.Partition) { p.Lag = nil },
	func(p *sharelag.Partition) { p.Lag, p.Start = nil, -1 },
}

// withEmptyPartition returns brokers at which partition 1 has never had a record, and so has no lag.
func withEmptyPartition(facts ledger.ExternalFacts) ledger.ExternalFacts {
	for _, s := range []*sharelag.Snapshot{facts.Brokers, facts.Brokers.Earlier} {
		g := s.Groups["billing"]
		empty := g.Partitions[0]
		empty.Partition = 1
		empty.Start = -1
		empty.Lag = nil
		empty.Log = &sharelag.Log{Arrived: make([]int64, len(sharelag.Ages))}
		g.Partitions = append(g.Partitions, empty)
	}
	return facts
}

func TestOutageBesideAPartitionWithoutRecords(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	m := l.Member("pod-a")
	addOutage(m, "one_broker", 200, 230)
	facts := withEmptyPartition(standing{at: 300, start: 1000, end: 1000}.brokers(m))
	expectSucceeds(t, reportOn(l.String(), ledger.Options{}, facts), OK)
}

// Each of two partitions in each of two snapshots is complete, or lacks one part.
func TestRulesReadNothingThatTheBrokersHaveLeftOut(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	m := l.Member("pod-a")
	m.Deliver(100, 1000, 1004, 1, 1004).Ack(101, "release")
	m.Deliver(102, 1010, 1010, 1).Renew(290)
	m.Limited(120, 150, "rule", PauseByRule).End(150)
	addOutage(m, "one_broker", 200, 230)
	addOutage(m, "all_brokers", 240, 0)
	a := read(t, New(ledger.Options{}), l.Lines())

	choices := len(partialResponses) + 1
	for combination := range choices * choices * choices * choices {
		facts := withEmptyPartition(standing{at: 300, start: 1000, lag: 900, end: 1900, arrive: 2}.brokers(m))
		rest := combination
		for _, s := range []*sharelag.Snapshot{facts.Brokers, facts.Brokers.Earlier} {
			for i := range s.Groups["billing"].Partitions {
				if choice := rest % choices; choice > 0 {
					partialResponses[choice-1](&s.Groups["billing"].Partitions[i])
				}
				rest /= choices
			}
		}

		if r := a.Snapshot(facts); r.Checks[KeepsUp] == OK || a.Series("billing") == nil {
			t.Errorf("combination %d: keeps_up is %s, want it not ok, and a timeline", combination, r.Checks[KeepsUp])
		}
		a.Records(ledger.OutcomeLost, facts)
	}
}
