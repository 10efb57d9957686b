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
// concludes it from later deliveries and from errors. Only a delivery is proof that they come again, because the former
// leader's timers keep running, and its writes succeed until the new leader has loaded the share partition.

// shareKey identifies a partition in a group.
type shareKey struct {
	group     string
	partition policy.PartitionID
}

// sharePartition connects the leases of all members of a group in one partition.
type sharePartition struct {
	leader atomic.Int32 // the broker of the latest delivery; negative if unknown

	mu           sync.Mutex
	memberLeases []*partitionLeases
}

// addToSharePartitionIndex adds a member's new partition to its share partition. The caller holds t.mu.
func (t *Tracker) addToSharePartitionIndex(leases *partitionLeases) {
	key := shareKey{group: leases.member.group, partition: leases.partition}
	p := t.shared[key]
	if p == nil {
		p = &sharePartition{}
		p.leader.Store(-1)
		t.shared[key] = p
	}
	leases.shared = p
	p.mu.Lock()
	defer p.mu.Unlock()
	p.memberLeases = append(p.memberLeases, leases)
}

// removeFromSharePartitionIndex undoes addToSharePartitionIndex. The caller holds t.mu.
func (t *Tracker) removeFromSharePartitionIndex(leases *partitionLeases) {
	p := leases.shared
	p.mu.Lock()
	defer p.mu.Unlock()
	p.memberLeases = slices.DeleteFunc(p.memberLeases, func(o *partitionLeases) bool { return o == leases })
	if len(p.memberLeases) == 0 {
		delete(t.shared, shareKey{group: leases.member.group, partition: leases.partition})
	}
}

// leaderEvidence is a delivery that may prove other leases to be from an earlier leader: all of them if another broker
// delivers now, and otherwise those whose delivery count it repeats. The same broker can be elected again.
type leaderEvidence struct {
	delivered   []leaseSpan
	deliveredAt time.Time
	broker      int32
	moved       bool
}

// recordDeliveringBroker records the broker of a delivery. mayVoidLeases is false if it can void no lease, as
// nearly always.
func (p *sharePartition) recordDeliveringBroker(
	delivered []leaseSpan,
	result *FetchResult,
) (evidence leaderEvidence, mayVoidLeases bool) {
	evidence = leaderEvidence{delivered: delivered, deliveredAt: result.At, broker: clientBrokerID(result.Client)}
	if evidence.broker >= 0 && p.leader.Load() != evidence.broker {
		before := p.leader.Swap(evidence.broker)
		evidence.moved = before >= 0 && before != evidence.broker
	}
	return evidence, evidence.moved || slices.ContainsFunc(delivered, func(s leaseSpan) bool {
		return s.deliveryCount >= policy.MinDeliveryLimit
	})
}

func clientBrokerID(c *policy.Client) int32 {
	if c == nil || c.Conn == nil {
		return -1
	}
	return c.Conn.BrokerID
}

// voidStaleLeases voids the leases that are from an earlier leader. Since the evidence, the member may have got records
// from the new one. The caller holds the lock of their connection.
func (e *leaderEvidence) voidStaleLeases(leases *partitionLeases) {
	deposed := e.moved && clientBrokerID(leases.client) != e.broker
	for i := range leases.spans {
		s := &leases.spans[i]
		if s.acquiredAt.After(e.deliveredAt) {
			continue
		}
		if (deposed && s.isLockedAt(e.deliveredAt)) || isRedeliveredWithSameCount(e.delivered, s) {
			s.void = true
			s.sawNewLeader = true
		}
	}
}

// voidStaleLeasesOfOthers calls voidStaleLeases for all other members and connections of the share partition. The
// caller holds no lock.
func (e *leaderEvidence) voidStaleLeasesOfOthers(leases *partitionLeases) {
	leases.shared.mu.Lock()
	all := slices.Clone(leases.shared.memberLeases)
	leases.shared.mu.Unlock()
	for _, other := range all {
		if other != leases {
			other.member.connection.mu.Lock()
			e.voidStaleLeases(other)
			other.member.connection.mu.Unlock()
		}
	}
}

// isRedeliveredWithSameCount reports whether a part of s is delivered again with the same count.
func isRedeliveredWithSameCount(delivered []leaseSpan, s *leaseSpan) bool {
	i := firstSpanAtOrAfter(delivered, s.first)
	return i < len(delivered) && delivered[i].first <= s.last && delivered[i].deliveryCount == s.deliveryCount
}

// isNotLeaderError reports whether a broker that has delivered records of a partition no longer leads it.
func isNotLeaderError(code int16) bool {
	const unknownTopicOrPartition, notLeaderOrFollower, fencedLeaderEpoch = 3, 6, 74
	return code == unknownTopicOrPartition || code == notLeaderOrFollower || code == fencedLeaderEpoch
}

// voidLeasesHeldAt voids the leases that were locked at a time.
func (leases *partitionLeases) voidLeasesHeldAt(at time.Time) {
	for i := range leases.spans {
		if s := &leases.spans[i]; s.isLockedAt(at) && !s.acquiredAt.After(at) {
			s.void = true
		}
	}
}
