package leases

import (
	"reflect"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// A member holds what was delivered to it, except what the broker has accepted an acknowledgement for and what has an
// expired lock.
func TestHeld(t *testing.T) {
	s := New(0, nil)
	now := clock(s)
	c, other := s.Connection(), s.Connection()
	m := c.Member([]byte("g"), []byte("m"))
	want := func(records int64, groups []string, holds bool) {
		t.Helper()
		if got := s.Held(); got.Records != records || !reflect.DeepEqual(got.Groups, groups) ||
			c.HoldsRecords() != holds || got.Until.IsZero() == holds {
			t.Errorf("%+v, connection holds %v; want %d records of %v, %v",
				got, c.HoldsRecords(), records, groups, holds)
		}
	}

	want(0, nil, false)
	m.RecordDeliveries(answer(*now, Delivery{
		Partition: at,
		Ranges:    []Range{{First: 0, Last: 9, Count: 1}, {First: 20, Last: 20, Count: 1}},
	}))

	want(11, []string{"g"}, true)
	*now = now.Add(time.Second)
	m.Settle(accepts(*now, 0, 4))
	want(6, []string{"g"}, true)

	if other.HoldsRecords() {
		t.Error("another connection holds it, too")
	}

	*now = now.Add(30 * time.Second)
	want(0, nil, false)
	m.RecordDeliveries(answer(*now, Delivery{Partition: at, Ranges: []Range{{First: 5, Last: 9, Count: 2}}}))
	want(5, []string{"g"}, true)
	c.End(policy.ConnectionClosed, nil)
	want(0, nil, false)
	m = c.Member([]byte("g"), []byte("m"))
	m.RecordDeliveries(answer(*now, Delivery{Partition: at, Ranges: []Range{{First: 0, Last: 9, Count: 1}}}))
	want(10, []string{"g"}, true)
	m.AssumeAccepted(&policy.Request{
		Carrier:      policy.ShareAcknowledge,
		SessionEpoch: -1,
		Received:     now.Add(time.Second),
	})
	want(0, nil, false)
}
