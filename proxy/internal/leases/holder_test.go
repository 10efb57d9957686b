package leases

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

func clientOf(who policy.Principal, upstream string) *policy.Client {
	return &policy.Client{Conn: &policy.Conn{Upstream: upstream}, Principal: who}
}

// fetched returns the member m of a new connection, over which a client has received some offsets.
func fetched(s *Tracker, client *policy.Client, r Range) *Member {
	m := s.Connection().Member([]byte("g"), []byte("m"))
	a := answer(s.now(), Delivery{at, []Range{r}, records(r.First, r.Last, 0)})
	a.Client = client
	m.RecordDeliveries(a)
	return m
}

func heldBy(h Holder, first, last int64) []policy.Held {
	var topics codec.Array[codec.AckTopic]
	topics.Append(acknowledges(at, first, last))
	return h.Held(nil, topics)
}

func TestWhoFindsTheLeasesOfAnotherConnection(t *testing.T) {
	alice := policy.Principal{Name: "User:alice", Source: "sasl:PLAIN", VerifiedBy: "broker"}
	carol := policy.Principal{Name: "User:carol", Source: "sasl:PLAIN", VerifiedBy: "broker"}
	certified := policy.Principal{Name: "User:alice", Source: "mtls", VerifiedBy: "proxy"}
	unnamed := policy.Principal{Source: "sasl:GSSAPI", VerifiedBy: "broker"}
	nobody := policy.Principal{Source: "none", VerifiedBy: "nobody"}

	for name, c := range map[string]struct {
		fetches, acknowledges policy.Principal
		upstream              string
		finds                 bool
	}{
		"the same user":                 {alice, alice, "a:9092", true},
		"no login on both":              {nobody, nobody, "a:9092", true},
		"another broker":                {alice, alice, "b:9092", false},
		"another user":                  {alice, carol, "a:9092", false},
		"no login":                      {alice, nobody, "a:9092", false},
		"the name by another authority": {alice, certified, "a:9092", false},
		"logins without a name":         {unnamed, unnamed, "a:9092", false},
	} {
		s := New(1<<20, nil)
		now := clock(s)
		first := fetched(s, clientOf(c.fetches, "a:9092"), Range{0, 9, 1})
		second := s.Connection()
		holder := second.Member([]byte("g"), []byte("m")).Holder(clientOf(c.acknowledges, c.upstream))

		_, err := holder.Record(at.Topic, at.Index, 3)
		found := []bool{len(heldBy(holder, 0, 9)) == 1, err == nil, holder.MayHaveReceived(at, 3),
			second.ServesOtherHolder()}
		if slices.Contains(found, !c.finds) {
			t.Errorf("%s: it finds the lease, the record, the delivery and the holder: %v; want %v for all",
				name, found, c.finds)
		}

		end := accepts(*now, 0, 0)
		end.Request.SessionEpoch = -1
		holder.Settle(end)

		if first.HoldsRecords() == c.finds {
			t.Errorf("%s: after it has ended the session, the member holds records: %v; want %v",
				name, first.HoldsRecords(), !c.finds)
		}
	}
}

func TestHolderFollowsTheConnections(t *testing.T) {
	s := New(0, nil)
	acknowledging := s.Connection().Member([]byte("g"), []byte("m"))
	if len(heldBy(acknowledging.Holder(alice), 0, 9)) > 0 {
		t.Fatal("it finds a lease before any delivery")
	}

	first := fetched(s, alice, Range{0, 9, 1})
	if len(heldBy(acknowledging.Holder(alice), 0, 9)) != 1 {
		t.Error("it does not find a delivery that came after its first request")
	}

	bob := &policy.Client{Conn: alice.Conn, Principal: policy.Principal{Name: "User:bob"}}
	if len(heldBy(acknowledging.Holder(bob), 0, 9)) > 0 {
		t.Error("it still finds the lease after a login as another user")
	}

	acknowledging.connection.End(policy.ConnectionClosed, nil)
	if !first.HoldsRecords() {
		t.Error("the leases have ended with the connection that only acknowledges, want them to stay with the one that fetches")
	}
}

// The broker may deliver a released record again before the response to the Release has come over the other connection.
func TestRedeliveryOvertakesItsRelease(t *testing.T) {
	var lapses []policy.LapseReason
	s := New(0, func(l *policy.Lapse) { lapses = append(lapses, l.Why) })
	now := clock(s)
	first := fetched(s, alice, Range{0, 0, 1})
	holder := s.Connection().Member([]byte("g"), []byte("m")).Holder(alice)
	release := accepts(*now, 0, 0)
	release.Request.Held = heldBy(holder, 0, 0)
	*now = now.Add(time.Millisecond)
	first.RecordDeliveries(answer(*now, Delivery{at, []Range{{0, 0, 2}}, nil}))
	holder.Settle(release)

	if got := held(first, at, 0, 0); len(lapses) > 0 || len(got) != 1 || got[0].DeliveryCount != 2 {
		t.Errorf("lapses %v, held %v; want no lapse, and the second delivery", lapses, got)
	}
}

// A member that fetches over several connections has the latest delivery of each offset.
func TestLeasesOfSeveralConnectionsAreMerged(t *testing.T) {
	const offsets = 30
	for seed := range uint64(testenv.Rounds(200, 50)) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := New(0, nil)
		now := clock(s)
		var want, got [offsets]int16
		var last *Member

		for count := int16(1); count <= 4; count++ {
			*now = now.Add(time.Second)
			first := random.Int64N(offsets)
			r := Range{first, first + random.Int64N(offsets-first), count}
			last = fetched(s, alice, r)
			for offset := r.First; offset <= r.Last; offset++ {
				want[offset] = count
			}
		}

		all := heldBy(last.Holder(alice), 0, offsets)
		if len(all) != 1 {
			t.Fatalf("seed %d: %d partitions, want 1", seed, len(all))
		}

		next := int64(0)
		for _, a := range all[0].Acquired {
			if a.First < next || a.First > a.Last {
				t.Fatalf("seed %d: %v, want sorted ranges without overlaps", seed, all[0].Acquired)
			}
			next = a.Last + 1
			for offset := a.First; offset <= a.Last; offset++ {
				got[offset] = a.DeliveryCount
			}
		}

		if got != want {
			t.Fatalf("seed %d: delivery counts %v, want %v", seed, got, want)
		}
	}
}

func TestAnotherUserOfAConnectionInheritsNoLeases(t *testing.T) {
	s := New(1<<20, nil)
	m := fetched(s, clientOf(policy.Principal{Name: "User:alice"}, "a:9092"), Range{0, 9, 1})
	next := answer(s.now(), Delivery{at, []Range{{10, 19, 1}}, records(10, 19, 0)})
	next.Client = clientOf(policy.Principal{Name: "User:carol"}, "a:9092")
	m.RecordDeliveries(next)

	for offset, want := range map[int64]bool{3: false, 13: true} {
		if _, err := m.Holder(next.Client).Record(at.Topic, at.Index, offset); (err == nil) != want {
			t.Errorf("offset %d: got the error %v, want the record: %v", offset, err, want)
		}
	}
}
