package ledger

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func parse(t *testing.T, l *logtest.Log) (events []*story.Event) {
	t.Helper()
	for _, line := range l.Lines() {
		e, err := story.Parse([]byte(line))
		if err != nil {
			t.Fatalf("the test has written a bad line: %v: %s", err, line)
		}
		events = append(events, e)
	}
	return events
}

func viewOf(t *testing.T, l *logtest.Log, o Options, outside ExternalFacts) *View {
	t.Helper()
	a := New(o)
	for _, e := range parse(t, l) {
		a.Add(e)
	}
	return a.View(outside)
}

func balanceOf(v *View) (sum Balance) {
	for _, accounts := range v.Accounts {
		for _, c := range accounts {
			sum.Add(&c.Balance)
		}
	}
	return sum
}

func expectBalance(t *testing.T, v *View, want Balance) {
	t.Helper()
	want.Add(&Balance{})
	if got := balanceOf(v); got != want {
		t.Errorf("the balance is %+v, want %+v", got, want)
	}
}

// survey returns what the brokers say about partition 0 of orders in the group billing.
func survey(at float64, start, lag, end int64) *sharelag.Snapshot {
	p := sharelag.Partition{
		Group: "billing", Topic: "orders", TopicID: logtest.TopicID("orders"), Start: start, Lag: &lag,
		Log: &sharelag.Log{End: end},
	}
	g := &sharelag.Group{Described: true, State: "Empty", Partitions: []sharelag.Partition{p}}
	return &sharelag.Snapshot{At: logtest.Time(at), Groups: map[string]*sharelag.Group{"billing": g}}
}

// deliverAgain lets a member release some records until it gets them for the nth time, at the time n.
func deliverAgain(m logtest.Consumer, first, last int64, n int) *logtest.Delivery {
	for count := 1; count < n; count++ {
		m.Deliver(float64(count), first, last, count).Ack(float64(count)+0.5, "release")
	}
	return m.Deliver(float64(n), first, last, n)
}

// letterLine adds the line about dead letters that does not belong to an acknowledgement.
func letterLine(d *logtest.Delivery, at float64, state string) {
	const format = `"dead_letters":[{"policy":"dlq","topic":"dlq.orders","state":%q,"payload":"full","delivery_count":%d,` +
		`"ranges":[{"first":%d,"last":%d}]}]`
	d.Line("share.dead_letter", at, fmt.Sprintf(format, state, d.Count, d.First, d.Last))
}
