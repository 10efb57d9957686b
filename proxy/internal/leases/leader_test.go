package leases

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// A last delivery from a broker that lost the partition is no loss: the new leader repeats it.
func TestLeaderChange(t *testing.T) {
	for name, c := range map[string]struct {
		after  time.Duration
		group  string // that gets next from broker; empty: the member's Accept is answered with code
		broker int32
		next   Range
		code   int16
		want   policy.LapseReason
	}{
		"another broker delivers":     {time.Second, "g", 2, Range{8, 8, 1}, 0, policy.LeaderChanged},
		"the count repeats":           {time.Second, "g", 1, Range{7, 7, 5}, 0, policy.LeaderChanged},
		"the broker is not leader":    {time.Second, "", 0, Range{}, 3, policy.LeaderChanged},
		"another error":               {time.Second, "", 0, Range{}, 121, policy.LockExpired},
		"other records":               {time.Second, "g", 1, Range{8, 8, 5}, 0, policy.LockExpired},
		"another group":               {time.Second, "h", 1, Range{7, 7, 5}, 0, policy.LockExpired},
		"the lock had expired before": {31 * time.Second, "g", 2, Range{8, 8, 1}, 0, policy.LockExpired},
	} {
		var got []policy.LapseReason
		s := New(0, func(l *policy.Lapse) {
			if l.Member == "first" {
				got = append(got, l.Why)
			}
		})

		now := clock(s)
		deliver := func(group, member string, broker int32, r Range) *Member {
			m, a := s.Connection().Member([]byte(group), []byte(member)), answer(*now, Delivery{at, []Range{r}, nil})
			a.Client = &policy.Client{Conn: &policy.Conn{BrokerID: broker}}
			m.RecordDeliveries(a)
			return m
		}

		first := deliver("g", "first", 1, Range{7, 7, 5})
		if *now = now.Add(c.after); c.group != "" {
			deliver(c.group, "second", c.broker, c.next).connection.End(policy.ConnectionClosed, nil)
		} else {
			refused := accepts(*now, 7, 7)
			refused.Reply.Partitions[0].ErrorCode = c.code
			first.Settle(refused)
		}

		*now = now.Add(40 * time.Second)
		s.Sweep()
		if first.connection.End(policy.ConnectionClosed, nil); len(got) != 1 || got[0] != c.want || len(s.shared) != 0 {
			t.Errorf("%s: reasons %v, want %v; %d share partitions are left", name, got, c.want, len(s.shared))
		}
	}
}
