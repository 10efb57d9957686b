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
	t.visit(func(h *holding) {
		for i := range h.spans {
			s := &h.spans[i]
			if !s.locked(now) {
				continue
			}
			all.Records += s.last - s.first + 1
			groups[h.member.group] = true
			if s.until.After(all.Until) {
				all.Until = s.until
			}
		}
	})
	all.Groups = slices.Sorted(maps.Keys(groups))
	return all
}

// Holds reports whether a member holds anything that was delivered over the connection.
func (c *Connection) Holds() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.members) == 0 {
		return false
	}
	now := c.tracker.now()
	for _, m := range c.members {
		if m.holds(now) {
			return true
		}
	}
	return false
}

// MemberHolds reports whether a member holds anything that was delivered to a principal, over any connection.
func (t *Tracker) MemberHolds(principal, group, member string) (holds bool) {
	of, now := name{group, member}, t.now()
	for _, c := range t.connectionsOf(of) {
		c.mu.Lock()
		m := c.members[of]
		isOfPrincipal := m != nil && m.client.Principal.Name == principal
		holds = holds || (isOfPrincipal && m.holds(now))
		c.mu.Unlock()
	}
	return holds
}

// SessionHolds reports whether a member holds anything that a client has got from its broker, over any connection.
func (t *Tracker) SessionHolds(group, member string, client *policy.Client) bool {
	return slices.ContainsFunc(t.membersLike(name{group, member}, client), (*Member).Holds)
}

// Holds reports whether the member holds anything that was delivered over its connection.
func (m *Member) Holds() bool {
	m.connection.mu.Lock()
	defer m.connection.mu.Unlock()
	return m.current().holds(m.connection.tracker.now())
}

func (m *Member) holds(now time.Time) bool {
	for _, h := range m.holdings {
		if slices.ContainsFunc(h.spans, func(s span) bool { return s.locked(now) }) {
			return true
		}
	}
	return false
}

// locked reports whether the broker still locks the span for its member.
func (s *span) locked(now time.Time) bool {
	return !s.lapsed && (s.until.IsZero() || now.Before(s.until))
}
