package leases

import (
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// Held sums up what members hold.
type Held struct {
	Records int64     // the number of offsets; some may have no record
	Until   time.Time // when the last lock ends; zero: nothing is held, or no end is known
	Groups  []string
}

// Held returns what all members hold.
func (t *Tracker) Held() (all Held) {
	now := t.now()
	groups := map[string]bool{}
	t.forEachPartition(func(leases *partitionLeases) {
		for i := range leases.spans {
			s := &leases.spans[i]
			if !s.isLockedAt(now) {
				continue
			}
			all.Records += s.last - s.first + 1
			groups[leases.member.group] = true
			if s.lockedUntil.After(all.Until) {
				all.Until = s.lockedUntil
			}
		}
	})

	all.Groups = slices.Sorted(maps.Keys(groups))
	return all
}

// HoldsRecords reports whether a member holds anything that was delivered over the connection.
func (c *Connection) HoldsRecords() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.members) == 0 {
		return false
	}

	now := c.tracker.now()
	for _, m := range c.members {
		if m.holdsRecordsAt(now) {
			return true
		}
	}
	return false
}

// MemberHoldsRecords reports whether a member holds anything that was delivered to a principal, over any connection.
func (t *Tracker) MemberHoldsRecords(principal, group, member string) (holds bool) {
	key, now := memberKey{group: group, id: member}, t.now()
	for _, c := range t.connectionsOfMember(key) {
		c.mu.Lock()
		m := c.members[key]
		isOfPrincipal := m != nil && m.client.Principal.Name == principal
		holds = holds || (isOfPrincipal && m.holdsRecordsAt(now))
		c.mu.Unlock()
	}
	return holds
}

// SessionHoldsRecords reports whether a member holds anything that a client has got from its broker, over any
// connection.
func (t *Tracker) SessionHoldsRecords(group, member string, client *policy.Client) bool {
	return slices.ContainsFunc(t.membersOfSameClient(memberKey{group: group, id: member}, client),
		(*Member).HoldsRecords)
}

// HoldsRecords reports whether the member holds anything that was delivered over its connection.
func (m *Member) HoldsRecords() bool {
	m.connection.mu.Lock()
	defer m.connection.mu.Unlock()
	return m.registeredInstance().holdsRecordsAt(m.connection.tracker.now())
}

func (m *Member) holdsRecordsAt(now time.Time) bool {
	for _, leases := range m.partitions {
		if slices.ContainsFunc(leases.spans, func(s leaseSpan) bool { return s.isLockedAt(now) }) {
			return true
		}
	}
	return false
}

// isLockedAt reports whether the broker still locks the span for its member.
func (s *leaseSpan) isLockedAt(now time.Time) bool {
	return !s.lapsed && (s.lockedUntil.IsZero() || now.Before(s.lockedUntil))
}
