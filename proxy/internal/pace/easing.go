package pace

import (
	"maps"
	"time"

	"github.com/ackproxy/ackproxy/internal/fetchlimit"
)

// After a pause, each fetch would be filled from the backlog, and could outlast its lock. So the members of a rule's pause are
// capped by their pace until the backlog is gone. An answer has no end offset, so only its size can tell that: no answer has filled
// its cap for one whole lock. Shorter signs are false after failures, and an empty answer never comes under live traffic.

const (
	// waitsFor is how long an easing waits for its first member, which may be down when the pause ends.
	waitsFor = time.Hour
	// maxEased limits the members that an easing remembers.
	maxEased = 1 << 14
)

// easing is for all members of a group, or for one.
type easing struct {
	limit      fetchlimit.Limit
	used       time.Time // the latest sign of the pause, or the latest answer to a member that it caps
	begun      bool      // it has capped a fetch; until then, answers belong to fetches from before the pause
	members    map[fetchlimit.MemberKey]eased
	quietSince time.Time // the first of the answers that have shown no backlog; zero: the latest has shown one
	lock       time.Duration
}

type eased struct {
	fetched time.Time
	givenUp bool
}

func scopeOf(key fetchlimit.MemberKey, allMembers bool) fetchlimit.MemberKey {
	if allMembers {
		return fetchlimit.MemberKey{Group: key.Group}
	}
	return key
}

// easingOf returns the easing of a member, or nil. The caller holds the lock.
func (ms *Members) easingOf(key fetchlimit.MemberKey) *easing {
	if e, ok := ms.easings.Get(key); ok {
		return e
	}
	e, _ := ms.easings.Get(scopeOf(key, true))
	return e
}

// NotePause notes that a broker has confirmed a request of a member under some limits. If a rule pauses it, the member starts
// anew, and is eased back afterwards, unless one of those rules forbids that.
func (ms *Members) NotePause(key fetchlimit.MemberKey, limits []fetchlimit.Limit) {
	var pauses []fetchlimit.Limit
	eases := true
	for _, l := range limits {
		if l.Reason == fetchlimit.ByRule && l.Pause && !l.DryRun {
			pauses = append(pauses, l)
			eases = eases && !l.NoEase
		}
	}
	if pauses == nil {
		return
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.begin()
	if m, known := ms.all.Peek(key); known {
		m.work = work{}
	}
	now := time.Now()
	ms.easings.Remove(key)
	for _, l := range pauses {
		all := l.AllMembers || l.AnyMember // members that start after such a pause meet its backlog, too
		scope := scopeOf(key, all)
		if l.NoEase {
			ms.easings.Remove(scope)
			continue
		}
		limit := fetchlimit.Limit{Reason: fetchlimit.Easing, Policy: l.Policy, Rule: l.Rule, FitLock: true, AllMembers: all, Member: scope}
		ms.easings.Add(scope, &easing{limit: limit, used: now})
	}
	if !eases && ms.easings.Contains(scopeOf(key, true)) { // an easing of its own, in which it is given up, keeps that one from it
		ms.easings.Add(key, &easing{used: now, members: map[fetchlimit.MemberKey]eased{key: {fetched: now, givenUp: true}}})
	}
}

// Rename gives the easing of a member to the id under which it has joined again.
func (ms *Members) Rename(before, now fetchlimit.MemberKey) {
	if !ms.Any() {
		return
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	e, ok := ms.easings.Peek(before)
	if !ok {
		return
	}
	ms.easings.Remove(before)
	ms.easings.Add(now, e)
	e.limit.Member = now
	if state, known := e.members[before]; known {
		e.members = map[fetchlimit.MemberKey]eased{now: state}
	}
}

// appliesTo reports whether a member is eased. One that was given up stays so for as long as it fetches.
func (e *easing) appliesTo(key fetchlimit.MemberKey, now time.Time) bool {
	if e.members[key].givenUp {
		e.members[key] = eased{fetched: now, givenUp: true}
		return false
	}
	e.begun = true
	return true
}

func (e *easing) note(key fetchlimit.MemberKey, state eased) {
	if e.members == nil {
		e.members = map[fetchlimit.MemberKey]eased{}
	}
	if before, known := e.members[key]; !before.givenUp && (known || len(e.members) < maxEased) {
		e.members[key] = state
	}
}

// giveUpIfStuck ends the easing of a member whose cap cannot rise, and reports whether it has done so now. The caller holds the lock.
func (ms *Members) giveUpIfStuck(key fetchlimit.MemberKey, m *member, now time.Time) bool {
	e := ms.easingOf(key)
	if e == nil || !e.begun || !m.isStuckAtOne() || e.members[key].givenUp {
		return false
	}
	e.note(key, eased{fetched: now, givenUp: true})
	return e.members[key].givenUp
}

// NoteHeldBack notes that a rate has let a fetch take nothing. That is no sign that the backlog is gone.
func (ms *Members) NoteHeldBack(key fetchlimit.MemberKey) {
	if !ms.Any() {
		return
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.noteBacklog(key, true, 0, time.Now())
}

// noteBacklog notes whether an answer to a member has shown a backlog, and ends its easing if none has for a lock. The caller
// holds the lock.
func (ms *Members) noteBacklog(key fetchlimit.MemberKey, shown bool, lock time.Duration, now time.Time) {
	e := ms.easingOf(key)
	if e == nil || !e.begun || e.members[key].givenUp {
		return
	}
	e.note(key, eased{fetched: now})
	e.used = now
	e.lock = max(e.lock, lock)
	switch {
	case shown:
		e.quietSince = time.Time{}
	case e.quietSince.IsZero():
		e.quietSince = now
	case now.Sub(e.quietSince) >= lock:
		ms.easings.Remove(e.limit.Member)
	}
}

// Eases reports whether an easing still caps any member.
func (ms *Members) Eases(l fetchlimit.Limit) bool {
	if !ms.Any() {
		return false
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	e, ok := ms.easings.Peek(l.Member)
	if !ok || e.limit != l {
		return false
	}
	for _, m := range e.members {
		if !m.givenUp && time.Since(m.fetched) < abandonedAfter*max(e.lock, usualLock) {
			return true
		}
	}
	return false
}

// sweepEasings forgets the members that have gone, and the easings that cap nobody. The caller holds the lock.
func (ms *Members) sweepEasings(now time.Time) {
	for _, key := range ms.easings.Keys() {
		e, _ := ms.easings.Peek(key)
		maps.DeleteFunc(e.members, func(_ fetchlimit.MemberKey, m eased) bool { return now.Sub(m.fetched) > idleFor })
		var over bool
		switch {
		case !e.limit.FitLock: // it only keeps the easing of its group from a member
			over = len(e.members) == 0 || !ms.easings.Contains(scopeOf(key, true))
		case e.members == nil:
			over = now.Sub(e.used) > waitsFor
		default:
			over = now.Sub(e.used) > idleFor
		}
		if over {
			ms.easings.Remove(key)
		}
	}
}
