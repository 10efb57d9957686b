package leases

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// Brokers do not store which records are acquired. So when the leader of a partition changes, its leases are void, and
// the records come again with the same delivery count, even if that was the last. No message says so: the tracker
// concludes it from later deliveries and from errors.

// shareKey identifies a partition in a group.
type shareKey struct {
	group     string
	partition policy.PartitionID
}

// sharePartition connects the leases of all members of a group in one partition.
type sharePartition struct {
	leader atomic.Int32 // the broker of the latest delivery; negative if unknown

	mu       sync.Mutex
	holdings []*holding
}

// joinSharePartition adds a member's new partition to its share partition. The caller holds t.mu.
func (t *Tracker) join(h *holding) {
	key := shareKey{h.member.group, h.partition}
	p := t.shared[key]
	if p == nil {
		p = &sharePartition{}
		p.leader.Store(-1)
		t.shared[key] = p
	}
	h.shared = p
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holdings = append(p.holdings, h)
}

// leave undoes joinSharePartition. The caller holds t.mu.
func (t *Tracker) leave(h *holding) {
	p := h.shared
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holdings = slices.DeleteFunc(p.holdings, func(o *holding) bool { return o == h })
	if len(p.holdings) == 0 {
		delete(t.shared, shareKey{h.member.group, h.partition})
	}
}

// leaderProof is a delivery that may prove other leases to be from an earlier leader: all of them if another broker
// delivers now, and otherwise those whose delivery count it repeats. The same broker can be elected again.
type leaderProof struct {
	delivered []span
	at        time.Time
	broker    int32
	moved     bool
}

// noteLeader notes the broker of a delivery. mayVoid is false if the delivery can void no lease, as nearly always.
func (p *sharePartition) noteLeader(delivered []span, a *FetchResult) (proof leaderProof, doubtful bool) {
	proof = leaderProof{delivered: delivered, at: a.At, broker: brokerOf(a.Client)}
	if proof.broker >= 0 && p.leader.Load() != proof.broker {
		before := p.leader.Swap(proof.broker)
		proof.moved = before >= 0 && before != proof.broker
	}
	return proof, proof.moved || slices.ContainsFunc(delivered, func(s span) bool { return s.count >= policy.MinDeliveryLimit })
}

func brokerOf(c *policy.Client) int32 {
	if c == nil || c.Conn == nil {
		return -1
	}
	return c.Conn.BrokerID
}

// voidStaleLeases voids the leases that are from an earlier leader. Since the evidence, the member may have got records from the new one. The caller holds the lock of their connection.
func (p *leaderProof) void(h *holding) {
	deposed := p.moved && brokerOf(h.client) != p.broker
	for i := range h.spans {
		s := &h.spans[i]
		if s.acquired.After(p.at) {
			continue
		}
		if (deposed && s.locked(p.at)) || repeats(p.delivered, s) {
			s.void = true
		}
	}
}

// voidStaleLeasesOfOthers calls voidStaleLeases for all other members and connections of the share partition. The caller holds no lock.
func (p *leaderProof) voidOthers(h *holding) {
	h.shared.mu.Lock()
	all := slices.Clone(h.shared.holdings)
	h.shared.mu.Unlock()
	for _, other := range all {
		if other != h {
			other.member.connection.mu.Lock()
			p.void(other)
			other.member.connection.mu.Unlock()
		}
	}
}

// repeats reports whether a part of s is delivered again with the same count.
func repeats(delivered []span, s *span) bool {
	i := from(delivered, s.first)
	return i < len(delivered) && delivered[i].first <= s.last && delivered[i].count == s.count
}

// notLeader reports whether a broker that has delivered records of a partition no longer leads it.
func notLeader(code int16) bool {
	const unknownTopicOrPartition, notLeaderOrFollower, fencedLeaderEpoch = 3, 6, 74
	return code == unknownTopicOrPartition || code == notLeaderOrFollower || code == fencedLeaderEpoch
}

// voidAt voids the leases that were locked at a time.
func (h *holding) voidAt(at time.Time) {
	for i := range h.spans {
		if s := &h.spans[i]; s.locked(at) && !s.acquired.After(at) {
			s.void = true
		}
	}
}
