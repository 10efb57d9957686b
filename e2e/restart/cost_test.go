package restart

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestCost: an event that only the member or only the audit saw counts. An event that both saw counts once.
func TestCost(t *testing.T) {
	lines := []*event.Event{}
	for _, text := range []string{
		`{"v":1,"type":"share.acquire","target":{"group":"g","partition":1},"lease":{"ranges":[{"first":1,"last":9,"count":1},{"first":10,"last":12,"count":2}]}}`,
		`{"v":1,"type":"share.acquire","target":{"group":"other","partition":1},"lease":{"ranges":[{"first":20,"last":29,"count":2}]}}`,
		`{"v":1,"type":"share.ack","target":{"group":"g","partition":1},"ack":{"asked":[{"first":1,"last":9,"type":"accept"}]},"verdict":{"state":"accepted"}}`,
		`{"v":1,"type":"share.ack","target":{"group":"g","partition":1},"ack":{"asked":[{"first":10,"last":11,"type":"accept"}]},"verdict":{"state":"unknown"}}`,
	} {
		l, err := event.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, l)
	}
	gone := "connection closed"
	events := []client.Event{
		{Event: "ack", Partition: 1, Offset: 9, DeliveryCount: 1},
		{Event: "ack", Partition: 1, Offset: 12, DeliveryCount: 2}, // also in the audit
		{Event: "ack", Partition: 2, Offset: 12, DeliveryCount: 2},
		{Event: "result", Partition: 1, Offsets: []int64{9}},
		{Event: "result", Partition: 1, Offsets: []int64{11, 12}, Error: &gone},
	}
	if c := costOf("g", events, lines, nil); c.Redelivered != 4 || c.Failed != 3 {
		t.Errorf("%d redelivered, %d failed", c.Redelivered, c.Failed)
	}
}

func TestGaps(t *testing.T) {
	at := func(s float64) time.Time { return time.Unix(0, int64(s*float64(time.Second))) }
	polls := []time.Time{at(0), at(3), at(3.1), at(5), at(5.1), at(9)}
	got := gaps(polls, []span{{at(3.2), at(3.5)}, {at(5.05), at(5.06)}, {at(9), at(10)}})
	if want := []time.Duration{1900 * time.Millisecond, 3900 * time.Millisecond, 0}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	c := Cost{Gaps: got}
	if s := (Report{Runs: 3, Restarts: c, Kills: &Cost{Failed: 2}}).String(); !strings.HasPrefix(s, "restarts=3 redelivered=0 failed_acks=0 gap_ms=1900 | kill9: redelivered=0 failed_acks=2") {
		t.Error(s)
	}
}
