package proxy

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

func TestWhenABrokerCountsAsStalled(t *testing.T) {
	t.Parallel()
	const sentAfterOpen = time.Hour
	member := new(leases.Member)
	ack := exchange{member: member, sentAfterOpen: sentAfterOpen}
	fetch := exchange{member: member, sentAfterOpen: sentAfterOpen, maxWaitMs: 20_000}

	for name, c := range map[string]struct {
		sent     []exchange
		isUnread bool          // the client has not read the first response
		busy     time.Duration // for how long a quota or an earlier fetch has occupied the broker
		waited   time.Duration
		want     bool
	}{
		"no request":                  {waited: time.Minute},
		"a prompt acknowledgement":    {sent: []exchange{ack}, waited: time.Second},
		"a late acknowledgement":      {sent: []exchange{ack}, waited: 5 * time.Second, want: true},
		"a fetch within its wait":     {sent: []exchange{fetch}, waited: 21 * time.Second},
		"a late fetch":                {sent: []exchange{fetch}, waited: 25 * time.Second, want: true},
		"a request without a member":  {sent: []exchange{{}}, waited: time.Minute},
		"a client that does not read": {sent: []exchange{fetch, ack}, isUnread: true, waited: time.Minute},
		"one behind a waiting fetch":  {sent: []exchange{fetch, ack}, waited: 21 * time.Second},
		"one during a throttle":       {sent: []exchange{ack}, busy: 6 * time.Second, waited: 7 * time.Second},
		"a late one after a throttle": {sent: []exchange{ack}, busy: 6 * time.Second, waited: 11 * time.Second, want: true},
	} {
		queue := new(inFlightQueue).init(len(c.sent), nil)
		for _, x := range c.sent {
			if _, err := queue.push(x, false); err != nil {
				t.Fatal(err)
			}
		}
		if c.isUnread {
			if _, err := queue.markOldestResponded(0); err != nil {
				t.Fatal(err)
			}
		}

		var stalls stallDetector
		stalls.recordBusyUntil(sentAfterOpen + c.busy)
		if got := stalls.isStalled(queue, sentAfterOpen+c.waited); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
