// Package removal tracks the members that rules have removed from their groups, until they have joined again. Start
// with [Members].
//
// A member is out from the leave that the broker has confirmed. The first of its heartbeats that passes unchanged is
// refused with UNKNOWN_MEMBER_ID, and it then has to join. Some clients take a new id for that, and some never do it.
package removal

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

const (
	// maxPerPrincipal limits the memory. A member beyond it is removed all the same, and returns as soon as its rule
	// ends.
	maxPerPrincipal = 1 << 12
	// sessionTimeout is the longest time between two heartbeats that brokers allow by default.
	sessionTimeout = time.Minute
	// RejoinTimeout is how long a refused member may take to join. The libraries that do so need less than a second.
	RejoinTimeout = 15 * time.Second
	// maxHeartbeatInterval covers the longest interval between heartbeats that brokers allow by default.
	maxHeartbeatInterval = 16 * time.Second
	// reportInterval keeps the audit event about a member that has not joined from looking abandoned.
	reportInterval = time.Minute
)

// Connection is the one over which a member sends its heartbeats.
type Connection interface{ IsOpen() bool }

// Members has the members that are out, or have yet to join. The zero value is ready, and is safe for concurrent use.
type Members struct {
	hasEntries atomic.Bool

	mu     sync.Mutex
	byKey  map[fetchlimit.MemberKey]*member
	counts map[string]int // by principal
}

type member struct {
	fetchlimit.Member
	rule       fetchlimit.Limit // the rule that has removed it
	lastSeenAt time.Time        // when a broker last responded to one of its heartbeats, or else its first paused fetch

	hasLeft      bool // the broker has confirmed a leave
	holdsRecords bool // it is out only because it holds records
	lastCheck    bool // its rule has ended, and its last leave is under way
	warned       bool // the log says why its connections stay open

	refusedAt  time.Time // when it first got UNKNOWN_MEMBER_ID; zero: it is still out
	conn       Connection
	reportedAt time.Time // when Sweep last said that it has not joined
}

// Any reports whether there is any such member. It takes no lock.
func (ms *Members) Any() bool { return ms.hasEntries.Load() }

// getOrCreateLocked returns the state of a member, and creates it if there is room. The caller holds the lock.
func (ms *Members) getOrCreateLocked(identity fetchlimit.Member, rule fetchlimit.Limit, now time.Time) *member {
	if m := ms.byKey[identity.Key()]; m != nil || ms.counts[identity.Principal] >= maxPerPrincipal {
		return m
	}
	if ms.byKey == nil {
		ms.byKey = map[fetchlimit.MemberKey]*member{}
		ms.counts = map[string]int{}
	}

	m := &member{Member: identity, rule: rule, lastSeenAt: now}
	ms.byKey[identity.Key()] = m
	ms.counts[identity.Principal]++
	ms.hasEntries.Store(true)
	return m
}

// removeLocked forgets a member. The caller holds the lock.
func (ms *Members) removeLocked(m *member) {
	delete(ms.byKey, m.Key())
	ms.counts[m.Principal]--
	if ms.counts[m.Principal] == 0 {
		delete(ms.counts, m.Principal)
	}
	ms.hasEntries.Store(len(ms.byKey) > 0)
}

// updateIfKnown calls change for a member that is known.
func (ms *Members) updateIfKnown(key fetchlimit.MemberKey, change func(*member)) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.byKey[key]; m != nil {
		change(m)
	}
}

// RecordPausedFetch records that a broker has served a fetch that a rule has paused, and that the rule would remove its
// member.
func (ms *Members) RecordPausedFetch(identity fetchlimit.Member, rule fetchlimit.Limit) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.getOrCreateLocked(identity, rule, time.Now())
}

// RecordLeave records that a broker has confirmed the leave for a rule.
func (ms *Members) RecordLeave(identity fetchlimit.Member, rule fetchlimit.Limit) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	now := time.Now()
	if m := ms.getOrCreateLocked(identity, rule, now); m != nil {
		*m = member{Member: identity, rule: rule, lastSeenAt: now, hasLeft: true, warned: m.warned && m.hasLeft}
	}
}

// Step is what becomes of the heartbeat of a member that no rule removes.
type Step int

// The steps, in their order.
const (
	Stay      Step = iota // it is a leave, because the member holds records
	CheckLast             // it is a leave, because a reset of the group may need the member's sessions closed
	Return                // it passes as the first, although the member has sessions from before
	Pass
)

// NextStep returns the Step for a member's heartbeat, and for Stay the limit that the log gives as the reason. A client
// may drop what it has not acknowledged when it learns that it was out.
func (ms *Members) NextStep(
	key fetchlimit.MemberKey,
	holdsRecords, hasSessions bool,
) (step Step, limit fetchlimit.Limit) {
	step = Pass
	ms.updateIfKnown(key, func(m *member) {
		if !m.isRemoved() {
			return
		}

		m.lastSeenAt = time.Now()
		m.holdsRecords = holdsRecords
		switch {
		case holdsRecords:
			step, limit = Stay, m.removalLimit(fetchlimit.HoldsRecords)
		case hasSessions && !m.lastCheck:
			m.lastCheck = true
			step = CheckLast
		case hasSessions:
			step = Return
		}
	})
	return step, limit
}

func (m *member) isRemoved() bool { return m.hasLeft && m.refusedAt.IsZero() }

func (m *member) removalLimit(reason fetchlimit.Reason) fetchlimit.Limit {
	return fetchlimit.Limit{
		Reason: reason,
		Policy: m.rule.Policy,
		Rule:   m.rule.Rule,
		Pause:  true,
		Leave:  true,
		Member: m.Key(),
	}
}

// LimitWhileHolding returns the limit of a member that is out only because it holds records.
func (ms *Members) LimitWhileHolding(key fetchlimit.MemberKey) (limit fetchlimit.Limit, ok bool) {
	ms.updateIfKnown(key, func(m *member) {
		limit = m.removalLimit(fetchlimit.HoldsRecords)
		ok = m.isRemoved() && m.holdsRecords
	})
	return limit, ok
}

// TakeFirstWarning reports true once for each removal of a member.
func (ms *Members) TakeFirstWarning(key fetchlimit.MemberKey) (first bool) {
	ms.updateIfKnown(key, func(m *member) {
		first = !m.warned
		m.warned = true
	})
	return first
}

// RecordRefusal records that the broker has told a member that it is not in its group.
func (ms *Members) RecordRefusal(key fetchlimit.MemberKey, conn Connection) {
	ms.updateIfKnown(key, func(m *member) {
		if !m.hasLeft {
			return
		}
		m.lastSeenAt = time.Now()
		m.conn = conn
		if m.refusedAt.IsZero() {
			m.refusedAt = m.lastSeenAt
		}
	})
}

// RecordJoin records that a broker has let a member join. If the member has taken a new id, the result is the rule that
// had removed it.
func (ms *Members) RecordJoin(key fetchlimit.MemberKey, conn Connection) (rule fetchlimit.Limit, renamed bool) {
	ms.mu.Lock()
	defer ms.mu.Unlock()

	if m := ms.byKey[key]; m != nil {
		ms.removeLocked(m)
		return rule, false
	}

	for _, m := range ms.byKey {
		if m.conn == conn && m.Group == key.Group && m.Principal == key.Principal {
			ms.removeLocked(m)
			return m.rule, true
		}
	}

	for _, m := range ms.byKey {
		isDisconnected := m.conn != nil && !m.conn.IsOpen()
		if isDisconnected && m.Group == key.Group && m.Principal == key.Principal {
			ms.removeLocked(m) // this may be the same client over a new connection, or its successor
			break
		}
	}
	return rule, false
}

// RecordInGroup records that a broker has served a heartbeat that has passed unchanged. A member that was out has then
// joined through another proxy. For any other, that is right only if the rule that has paused its fetches has ended.
func (ms *Members) RecordInGroup(key fetchlimit.MemberKey, isActive func(rule fetchlimit.Limit) bool) {
	ms.updateIfKnown(key, func(m *member) {
		if m.hasLeft || !isActive(m.rule) {
			ms.removeLocked(m)
		}
	})
}

// Forget drops a member that has left by itself.
func (ms *Members) Forget(key fetchlimit.MemberKey) { ms.updateIfKnown(key, ms.removeLocked) }

// IsLimitActive reports whether the cause of a limit from this package still exists.
func (ms *Members) IsLimitActive(l fetchlimit.Limit) (active bool) {
	ms.updateIfKnown(l.Member, func(m *member) {
		active = m.isRemoved() && m.holdsRecords
		if l.Reason == fetchlimit.NotRejoined {
			active = !m.reportedAt.IsZero()
		}
	})
	return active
}

// Finding is a member that needs attention.
type Finding struct {
	Member fetchlimit.Member
	Limit  fetchlimit.Limit
}

// Sweep forgets the members that have gone. Call it about once a second. It returns those that have not joined in time,
// each once a minute. elsewhere has those whose fetches have passed this proxy, but no heartbeat; their limit is the
// rule.
func (ms *Members) Sweep(now time.Time) (notJoined, elsewhere []Finding) {
	ms.mu.Lock()
	defer ms.mu.Unlock()

	for _, m := range ms.byKey {
		unseenFor := now.Sub(m.lastSeenAt)
		switch {
		case !m.hasLeft && unseenFor >= maxHeartbeatInterval:
			elsewhere = append(elsewhere, Finding{Member: m.Member, Limit: m.rule})
			ms.removeLocked(m)
		case m.refusedAt.IsZero():
			if unseenFor > sessionTimeout {
				ms.removeLocked(m)
			}
		// Its process has ended, unless it sends the next heartbeat over a new connection. A client that gives up may
		// also close its connection, so each is named once.
		case !m.conn.IsOpen() && !m.reportedAt.IsZero():
			if unseenFor > RejoinTimeout {
				ms.removeLocked(m)
			}
		case now.Sub(m.refusedAt) >= RejoinTimeout && now.Sub(m.reportedAt) >= reportInterval:
			m.reportedAt = now
			notJoined = append(notJoined, Finding{Member: m.Member, Limit: m.removalLimit(fetchlimit.NotRejoined)})
		}
	}

	return notJoined, elsewhere
}
