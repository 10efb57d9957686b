// Package removal tracks the members that rules have removed from their groups, until they have joined again. Start with [Members].
//
// A member is out from the leave that the broker has confirmed. The first of its heartbeats that passes unchanged is refused with
// UNKNOWN_MEMBER_ID, and it then has to join. Some clients take a new id for that, and some never do it.
package takeout

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

const (
	// maxPerPrincipal limits the memory. A member beyond it is removed all the same, and returns as soon as its rule ends.
	maxPerPrincipal = 1 << 12
	// sessionTimeout is the longest time between two heartbeats that brokers allow by default.
	sessionTimeout = time.Minute
	// JoinWithin is how long a refused member may take to join. The libraries that do so need less than a second.
	JoinWithin = 15 * time.Second
	// heartbeatWithin covers the longest interval between heartbeats that brokers allow by default.
	heartbeatWithin = 16 * time.Second
	// reportInterval keeps the audit event about a member that has not joined from looking abandoned.
	reportInterval = time.Minute
)

// Connection is the one over which a member sends its heartbeats.
type Connection interface{ IsOpen() bool }

// Members has the members that are out, or have yet to join. The zero value is ready, and is safe for concurrent use.
type Members struct {
	any atomic.Bool

	mu     sync.Mutex
	all    map[fetchlimit.MemberKey]*member
	counts map[string]int // by principal
}

type member struct {
	fetchlimit.Member
	rule fetchlimit.Limit // the rule that has removed it
	seen time.Time        // when a broker last answered one of its heartbeats, or else its first paused fetch

	left      bool // the broker has confirmed a leave
	holds     bool // it is out only because it holds records
	lastCheck bool // its rule has ended, and its last leave is under way
	warned    bool // the log says why its connections stay open

	refused  time.Time // when it first got UNKNOWN_MEMBER_ID; zero: it is still out
	over     Connection
	reported time.Time // when Sweep last said that it has not joined
}

// Any reports whether there is any such member. It takes no lock.
func (ms *Members) Any() bool { return ms.any.Load() }

// find returns the state of a member, and creates it if there is room. The caller holds the lock.
func (ms *Members) find(of fetchlimit.Member, rule fetchlimit.Limit, now time.Time) *member {
	if m := ms.all[of.Key()]; m != nil || ms.counts[of.Principal] >= maxPerPrincipal {
		return m
	}
	if ms.all == nil {
		ms.all = map[fetchlimit.MemberKey]*member{}
		ms.counts = map[string]int{}
	}
	m := &member{Member: of, rule: rule, seen: now}
	ms.all[of.Key()] = m
	ms.counts[of.Principal]++
	ms.any.Store(true)
	return m
}

// remove forgets a member. The caller holds the lock.
func (ms *Members) remove(m *member) {
	delete(ms.all, m.Key())
	ms.counts[m.Principal]--
	if ms.counts[m.Principal] == 0 {
		delete(ms.counts, m.Principal)
	}
	ms.any.Store(len(ms.all) > 0)
}

// update calls change for a member that is known.
func (ms *Members) update(key fetchlimit.MemberKey, change func(*member)) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.all[key]; m != nil {
		change(m)
	}
}

// NoteFetch notes that a broker has served a fetch that a rule has paused, and that the rule would remove its member.
func (ms *Members) NoteFetch(of fetchlimit.Member, rule fetchlimit.Limit) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.find(of, rule, time.Now())
}

// NoteLeave notes that a broker has confirmed the leave for a rule.
func (ms *Members) NoteLeave(of fetchlimit.Member, rule fetchlimit.Limit) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	now := time.Now()
	if m := ms.find(of, rule, now); m != nil {
		*m = member{Member: of, rule: rule, seen: now, left: true, warned: m.warned && m.left}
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

// Next returns the Step for a member's heartbeat, and for Stay the limit that the log gives as the reason. A client may drop what it has not acknowledged when it learns that it was out.
func (ms *Members) Next(key fetchlimit.MemberKey, holds, hasSessions bool) (step Step, why fetchlimit.Limit) {
	step = Pass
	ms.update(key, func(m *member) {
		if !m.isOut() {
			return
		}
		m.seen = time.Now()
		m.holds = holds
		switch {
		case holds:
			step, why = Stay, m.limit(fetchlimit.HoldsRecords)
		case hasSessions && !m.lastCheck:
			m.lastCheck = true
			step = CheckLast
		case hasSessions:
			step = Return
		}
	})
	return step, why
}

func (m *member) isOut() bool { return m.left && m.refused.IsZero() }

func (m *member) limit(reason fetchlimit.Reason) fetchlimit.Limit {
	return fetchlimit.Limit{Reason: reason, Policy: m.rule.Policy, Rule: m.rule.Rule, Pause: true, Leave: true, Member: m.Key()}
}

// Staying returns the limit of a member that is out only because it holds records.
func (ms *Members) Staying(key fetchlimit.MemberKey) (why fetchlimit.Limit, stays bool) {
	ms.update(key, func(m *member) {
		why = m.limit(fetchlimit.HoldsRecords)
		stays = m.isOut() && m.holds
	})
	return why, stays
}

// FirstWarning reports true once for each removal of a member.
func (ms *Members) FirstWarning(key fetchlimit.MemberKey) (first bool) {
	ms.update(key, func(m *member) {
		first = !m.warned
		m.warned = true
	})
	return first
}

// NoteRefusal notes that the broker has told a member that it is not in its group.
func (ms *Members) NoteRefusal(key fetchlimit.MemberKey, over Connection) {
	ms.update(key, func(m *member) {
		if !m.left {
			return
		}
		m.seen = time.Now()
		m.over = over
		if m.refused.IsZero() {
			m.refused = m.seen
		}
	})
}

// NoteJoin notes that a broker has let a member join. If the member has taken a new id, the result is the rule that had removed it.
func (ms *Members) NoteJoin(key fetchlimit.MemberKey, over Connection) (rule fetchlimit.Limit, renamed bool) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m := ms.all[key]; m != nil {
		ms.remove(m)
		return rule, false
	}
	for _, m := range ms.all {
		if m.over == over && m.Group == key.Group && m.Principal == key.Principal {
			ms.remove(m)
			return m.rule, true
		}
	}
	for _, m := range ms.all {
		isDisconnected := m.over != nil && !m.over.IsOpen()
		if isDisconnected && m.Group == key.Group && m.Principal == key.Principal {
			ms.remove(m) // this may be the same client over a new connection, or its successor
			break
		}
	}
	return rule, false
}

// NoteInGroup notes that a broker has served a heartbeat that has passed unchanged. A member that was out has then joined through
// another proxy. For any other, that is right only if the rule that has paused its fetches has ended.
func (ms *Members) NoteInGroup(key fetchlimit.MemberKey, inForce func(rule fetchlimit.Limit) bool) {
	ms.update(key, func(m *member) {
		if m.left || !inForce(m.rule) {
			ms.remove(m)
		}
	})
}

// Forget drops a member that has left by itself.
func (ms *Members) Forget(key fetchlimit.MemberKey) { ms.update(key, ms.remove) }

// InForce reports whether the cause of a limit from this package still exists.
func (ms *Members) InForce(l fetchlimit.Limit) (inForce bool) {
	ms.update(l.Member, func(m *member) {
		inForce = m.isOut() && m.holds
		if l.Reason == fetchlimit.NotRejoined {
			inForce = !m.reported.IsZero()
		}
	})
	return inForce
}

// Finding is a member that needs attention.
type Finding struct {
	Member fetchlimit.Member
	Limit  fetchlimit.Limit
}

// Sweep forgets the members that have gone. Call it about once a second. It returns those that have not joined in time, each
// once a minute. elsewhere has those whose fetches have passed this proxy, but no heartbeat; their limit is the rule.
func (ms *Members) Sweep(now time.Time) (notJoined, elsewhere []Finding) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for _, m := range ms.all {
		silent := now.Sub(m.seen)
		switch {
		case !m.left && silent >= heartbeatWithin:
			elsewhere = append(elsewhere, Finding{m.Member, m.rule})
			ms.remove(m)
		case m.refused.IsZero():
			if silent > sessionTimeout {
				ms.remove(m)
			}
		// Its process has ended, unless it sends the next heartbeat over a new connection. A client that gives up may also
		// close its connection, so each is named once.
		case !m.over.IsOpen() && !m.reported.IsZero():
			if silent > JoinWithin {
				ms.remove(m)
			}
		case now.Sub(m.refused) >= JoinWithin && now.Sub(m.reported) >= reportInterval:
			m.reported = now
			notJoined = append(notJoined, Finding{m.Member, m.limit(fetchlimit.NotRejoined)})
		}
	}
	return notJoined, elsewhere
}
