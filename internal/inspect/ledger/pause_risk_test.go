package ledger

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	namesPartition0 = `,"positions":{"unstored":[{"topic":"orders","partitions":[0]}]}`
	allStored       = `,"positions":{}`
	notTold         = `,"positions":{"unknown":true}`
)

// pausedFrom12 returns a log in which the group is paused from 12 to 20. It then gets an offset of partition 0, unless
// that is negative.
func pausedFrom12(positions string, first int64) *logtest.Log {
	l := atWorkFrom10()
	m := l.Member("pod-a")
	m.Limited(12, 20, event.ReasonRule, logtest.PauseByRule+positions).End(20)
	if first >= 0 {
		m.Deliver(25, first, 3, 1).Ack(26, "accept")
	}
	return l
}

// Partition 0 has a record from before the group, two from the pause, and a later one.
func TestRecordsThatAPauseMayHaveCost(t *testing.T) {
	for name, c := range map[string]struct {
		positions, reset string
		first            int64
		// skipped, their number, undelivered, unchecked and unnamed, with the brokers and without
		told, alone string
	}{
		"all have come":                   {namesPartition0, "latest", 1, "[] 0 [] [] false", "[] 0 [] [0] false"},
		"all have come, from the oldest":  {namesPartition0, "latest", 0, "[] 0 [] [] false", "[] 0 [] [] false"},
		"it has skipped two":              {namesPartition0, "latest", 3, "[0] 2 [] [] false", "[] 0 [] [0] false"},
		"none has come":                   {namesPartition0, "latest", -1, "[] 0 [0] [] false", "[] 0 [] [0] false"},
		"the proxy was not told":          {notTold, "latest", 3, "[0] 2 [] [] false", "[] 0 [] [] true"},
		"the proxy has not asked":         {"", "latest", 3, "[0] 2 [] [] false", "[] 0 [] [] false"},
		"the position was stored":         {allStored, "latest", 3, "[] 0 [] [] false", "[] 0 [] [] false"},
		"the group begins at the oldest":  {"", "earliest", -1, "[] 0 [] [] false", "[] 0 [] [] false"},
		"that may have been set too late": {namesPartition0, "earliest", -1, "[] 0 [0] [] false", "[] 0 [] [0] false"},
	} {
		describe := func(v *View) string {
			r := v.PauseRiskOf(v.Topics()[0])
			return fmt.Sprint(r.Skipped, " ", r.Offsets, " ", r.Undelivered, " ", r.Unchecked, " ", r.Unnamed)
		}

		start := int64(4)
		if c.first < 0 {
			start = -1
		}

		told, _ := viewWithTimes(t, pausedFrom12(c.positions, c.first), c.reset, start, 2, 12.1, 15, 24)
		alone := viewOf(t, pausedFrom12(c.positions, c.first), Options{}, ExternalFacts{})
		if describe(told) != c.told || describe(alone) != c.alone {
			t.Errorf("%s: the risk is %s with the brokers, and %s without; want %s and %s",
				name, describe(told), describe(alone), c.told, c.alone)
		}
	}
}

func TestRecordsThatARateMayHaveCost(t *testing.T) {
	for positions, want := range map[string]int64{namesPartition0: 2, allStored: 0, "": 0} {
		l := atWorkFrom10()
		m := l.Member("pod-a")
		m.Limited(12, 20, event.ReasonRule, logtest.RateByRule+positions).End(20)
		m.Deliver(25, 3, 3, 1).Ack(26, "accept")
		v, _ := viewWithTimes(t, l, "latest", 4, 2, 12.1, 15, 24)
		if got := v.PauseRiskOf(v.Topics()[0]).Offsets; got != want {
			t.Errorf("with %q, %d offsets are skipped, want %d", positions, got, want)
		}
	}
}
