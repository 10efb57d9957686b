package leases

import (
	"slices"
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

// sharePartition connects the holdings of all members of a group in one partition. The tracker's lock guards it.
type sharePartition struct {
	holdings []*holding
	leader   int32 // the broker of the latest delivery; negative if unknown
}

// join adds a new holding to its share partition.
func (t *Tracker) join(h *holding) {
	key := shareKey{h.member.group, h.partition}
	if h.shared = t.shared[key]; h.shared == nil {
		h.shared = &sharePartition{leader: -1}
		t.shared[key] = h.shared
	}
	h.shared.holdings = append(h.shared.holdings, h)
}

// leave undoes join.
func (t *Tracker) leave(h *holding) {
	if h.shared.holdings = slices.DeleteFunc(h.shared.holdings, func(o *holding) bool { return o == h }); len(h.shared.holdings) == 0 {
		delete(t.shared, shareKey{h.member.group, h.partition})
	}
}

// noteLeader voids the leases that a delivery to h proves to be from an earlier leader: all of them if another broker
// delivers now, and otherwise those whose delivery count it repeats. The same broker can be elected again.
func (h *holding) noteLeader(delivered []span, a *Answer) {
	p, moved := h.shared, false
	if c := a.Client.Conn; c != nil && c.BrokerID >= 0 {
		moved, p.leader = p.leader >= 0 && p.leader != c.BrokerID, c.BrokerID
	}
	if !moved && !slices.ContainsFunc(delivered, func(s span) bool { return s.count >= policy.MinDeliveryLimit }) {
		return // nearly always the case
	}
	for _, other := range p.holdings {
		for i := range other.spans {
			if s := &other.spans[i]; moved && s.locked(a.At) || repeats(delivered, s) {
				s.void = true
			}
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
