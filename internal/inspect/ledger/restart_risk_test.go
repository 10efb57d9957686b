package ledger

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// In each case, the group reads partition 1 from second 10 on. The times say when partition 0's records arrive.
func TestRecordsThatARestartMayHaveCost(t *testing.T) {
	const noRisk = "[] 0 [] []"
	closeSession := func(l *logtest.Log) { l.Member("pod-a").Close(12, logtest.Accepted) }
	replacePod := func(l *logtest.Log) {
		old := l.Member("pod-old")
		old.Control(1, `"kind":"start"`)
		old.Partition = 2
		old.Deliver(11, 0, 0, 1).Ack(12, "accept")
		l.Control("pod-new", 20, `"kind":"start"`)
	}
	killIdleMember := func(l *logtest.Log) {
		killed := l.Member("pod-a")
		killed.ID = "killed"
		killed.Requests(10, 12, 4, logtest.EmptyFetches)
	}
	loseBroker := func(l *logtest.Log) {
		l.Control("pod-a", 13, `"kind":"unreachable","reason":"one_broker","detail":"kafka-1.kafka:9092","from":`+l.Stamp(12))
	}
	closeLate := func(l *logtest.Log) { l.Member("pod-a").Close(24, logtest.Accepted) }
	rotateOtherLog := func(l *logtest.Log) {
		closeSession(l)
		l.Member("pod-b").Requests(20, 22, 4, logtest.EmptyFetches)
	}
	olderAndDuring := []float64{2, 13, 15, 24}

	for name, c := range map[string]struct {
		restart func(*logtest.Log)
		reset   string
		times   []float64
		first   int64  // the first delivered offset; negative: none
		want    string // skipped, their number, undelivered and unchecked
	}{
		"a consumer restarts":          {closeSession, "latest", olderAndDuring, 3, "[0] 2 [] []"},
		"a pod is killed":              {replacePod, "latest", olderAndDuring, 3, "[0] 2 [] []"},
		"a consumer is killed":         {killIdleMember, "latest", olderAndDuring, 3, "[0] 2 [] []"},
		"a broker is down":             {loseBroker, "latest", olderAndDuring, 3, "[0] 2 [] []"},
		"another log begins later":     {rotateOtherLog, "latest", olderAndDuring, 3, noRisk},
		"the restart is far later":     {closeLate, "latest", olderAndDuring, 3, "[] 0 [] [0]"},
		"a late restart skips":         {closeLate, "latest", []float64{2, 24.2, 24.4, 24.8}, 3, "[0] 2 [] []"},
		"nothing has come since":       {closeSession, "latest", olderAndDuring, -1, "[] 0 [0] []"},
		"a restart without a skip":     {replacePod, "latest", olderAndDuring, 1, noRisk},
		"the records are older":        {closeSession, "latest", []float64{1, 2, 3, 24}, 3, noRisk},
		"the partition is idle":        {closeSession, "latest", []float64{2}, -1, noRisk},
		"the group begins at earliest": {closeSession, "earliest", olderAndDuring, 3, noRisk},
		"nothing restarts":             {func(*logtest.Log) {}, "latest", olderAndDuring, 3, noRisk},
	} {
		l := atWorkFrom10()
		c.restart(l)
		start := int64(-1)
		if c.first >= 0 {
			l.Member("pod-a").Deliver(25, c.first, 3, 1).Ack(26, "accept")
			start = 4
		}

		v, _ := viewWithTimes(t, l, c.reset, start, c.times...)
		if got := describeRisk(v); got != c.want {
			t.Errorf("%s: the risk is %s, want %s", name, got, c.want)
		}
		if got := describeRisk(viewOf(t, l, Options{}, ExternalFacts{})); got != noRisk {
			t.Errorf("%s: without the brokers, the risk is %s, want none", name, got)
		}
	}
}

func TestUnloggedMemberMayHaveTheRecordsOfARestart(t *testing.T) {
	l := atWorkFrom10()
	l.Member("pod-a").Close(12, logtest.Accepted)
	l.Member("pod-a").Deliver(25, 3, 3, 1).Ack(26, "accept")

	v, _ := viewWithTimes(t, l, "latest", 4, 2, 13, 15, 24)
	g := v.Brokers.Groups["billing"]
	g.Members = append(g.Members, sharelag.Member{ID: "direct", Assigned: map[string][]int32{"orders": {0}}})
	if got, want := describeRisk(v), "[] 0 [] [0]"; got != want {
		t.Errorf("the risk is %s, want %s", got, want)
	}
}

func TestMemberThatHasLeftUnseenOffsetsMayHaveTheRecordsOfARestart(t *testing.T) {
	l := atWorkFrom10()
	m := l.Member("pod-a")
	m.Close(12, logtest.Accepted)
	m.Deliver(25, 3, 3, 1).Ack(26, "accept")
	m.Deliver(30, 5, 5, 1).Ack(31, "accept")

	v, _ := viewWithTimes(t, l, "latest", 6, 2, 13, 15, 24, 27, 29)
	if got, want := describeRisk(v), "[] 0 [] [0]"; got != want {
		t.Errorf("the risk is %s, want %s", got, want)
	}
}

// A redrive would warn of each record that is newer than the time in the list.
func TestSkippedRecordsAreOlderThanTheirSkip(t *testing.T) {
	l := atWorkFrom10()
	l.Member("pod-a").Close(12, logtest.Accepted)
	l.Member("pod-a").Deliver(25, 3, 3, 1).Ack(26, "accept")

	v, _ := viewWithTimes(t, l, "latest", 4, 2, 13, 15, 24)
	skipped := v.PauseRiskOf(v.Topics()[0]).skippedRanges
	if len(skipped) != 1 || !TimeOf(skipped[0].at).Equal(logtest.Time(25)) {
		t.Errorf("got %+v, want one range with the time of the first delivery", skipped)
	}
}

func describeRisk(v *View) string {
	r := v.PauseRiskOf(v.Topics()[0])
	return fmt.Sprint(r.Skipped, " ", r.Offsets, " ", r.Undelivered, " ", r.Unchecked)
}

// In each case, the group reads another topic from second 10 on, and restarts at 12. Records arrive in orders at 13
// and 15, and its first delivery is the record from 60.
func TestRecordsFromBeforeASubscriptionAreNotListed(t *testing.T) {
	for name, c := range map[string]struct {
		readerID string
		deployAt float64 // when the first member leaves; 0 if it stays
		want     string
	}{
		"a later deploy adds the topic":   {"new", 55, "[] 0 [] [0]"},
		"the only restart adds the topic": {"new", 12, "[] 0 [] [0]"},
		"the first member reads both":     {"old", 0, "[0] 2 [] []"},
	} {
		l := new(logtest.Log)
		m := l.Member("pod-a")
		m.Control(1, `"kind":"start"`)
		m.ID = "old"
		m.Topic = "payments"
		m.Deliver(10, 0, 0, 1).Ack(11, "accept")
		m.Close(12, logtest.Accepted)
		if c.deployAt > 12 {
			m.Deliver(50, 1, 1, 1).Ack(51, "accept")
			m.Close(c.deployAt, logtest.Accepted)
		}
		m.ID = c.readerID
		m.Topic = "orders"
		m.Deliver(60, 3, 3, 1).Ack(61, "accept")

		v, _ := viewWithTimes(t, l, "latest", 4, 2, 13, 15, 60)
		if got := describeRisk(v); got != c.want {
			t.Errorf("%s: the risk is %s, want %s", name, got, c.want)
		}
	}
}
