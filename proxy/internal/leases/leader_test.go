package leases

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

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

// Until the new leader has delivered, the former one may archive a last delivery.
func TestLapseSaysWhetherTheNewLeaderWasSeen(t *testing.T) {
	for _, newLeaderDelivers := range []bool{false, true} {
		var got []policy.Lapse
		s := New(0, func(l *policy.Lapse) { got = append(got, *l) })
		now := clock(s)
		deliver := func(member string, broker int32, r Range) *Member {
			m, a := s.Connection().Member([]byte("g"), []byte(member)), answer(*now, Delivery{at, []Range{r}, nil})
			a.Client = &policy.Client{Conn: &policy.Conn{BrokerID: broker}}
			m.RecordDeliveries(a)
			return m
		}

		first := deliver("first", 1, Range{7, 8, 5})
		refused := accepts(*now, 7, 7)
		refused.Reply.Partitions[0].ErrorCode = kerr.UnknownTopicOrPartition.Code
		first.Settle(refused)
		if newLeaderDelivers {
			deliver("second", 2, Range{9, 9, 1})
		}
		first.connection.End(policy.ConnectionClosed, nil)

		if len(got) != 1 || got[0].Why != policy.LeaderChanged || got[0].NewLeaderUnseen == newLeaderDelivers {
			t.Fatalf("the new leader delivers: %v; lapses: %+v", newLeaderDelivers, got)
		}
		if a := got[0].Acquired; len(a) != 2 || a[0].Forwarded != policy.Accept || a[1].Forwarded != 0 {
			t.Errorf("acquisitions: got %+v, want 7 with its Accept, and 8 without", a)
		}
	}
}
