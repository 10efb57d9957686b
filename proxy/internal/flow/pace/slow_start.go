package pace

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

// The rules say who is in slow start. A response has no end offset, and brokers also send short responses in the middle
// of a backlog, so no response ends slow start. Signs of a backlog decide only whether the audit log states it, whether
// it outlasts the time that the rules give it, and how fast a batch size limit may rise.

// slowStart is the state of one member.
type slowStart struct {
	limit     fetchlimit.Limit // the zero value: there is no slow start
	limitedAt time.Time        // when the member last held a response that had filled its limit
	startedAt time.Time
	caughtUp  bool // it has been without such a response for a while
	abandoned bool // its limit cannot rise, so it gets whole batches
}

func (s *slowStart) isActive() bool { return s.limit.FitLock && !s.abandoned }

// backlog is a slow start that holds records back.
type backlog struct {
	limit fetchlimit.Limit
	until time.Time // unless there is another sign of it
}

// SlowStart returns the slow start of a member, or the zero value. byRules is what the rules say.
func (ms *Members) SlowStart(key fetchlimit.MemberKey, byRules fetchlimit.Limit) fetchlimit.Limit {
	ms.mu.Lock()
	defer ms.mu.Unlock()

	group := fetchlimit.MemberKey{Group: key.Group}
	limit := byRules
	limit.Member = key
	if limit.AllMembers {
		limit.Member = group
	}

	switch {
	case byRules.NoEase:
		delete(ms.backlogs, key)
		delete(ms.backlogs, limit.Member)
		limit = fetchlimit.Limit{}
	case byRules.FitLock:
	case ms.backlogs[key].limit.FitLock:
		limit = ms.backlogs[key].limit
	default:
		limit = ms.backlogs[group].limit
	}

	if ms.byKey == nil {
		return limit
	}
	if m, known := ms.byKey.Peek(key); known {
		m.setSlowStart(limit)
		if m.slowStart.abandoned {
			return fetchlimit.Limit{}
		}
	}
	return limit
}

func (m *member) setSlowStart(limit fetchlimit.Limit) {
	if m.slowStart.limit != limit {
		m.slowStart = slowStart{limit: limit, startedAt: time.Now()}
		m.singles = 0 // a cap before it may have allowed nothing else
	}
}

// ResetIfPaused lets a member start anew if a rule pauses it. The broker has confirmed its request.
func (ms *Members) ResetIfPaused(key fetchlimit.MemberKey, limits []fetchlimit.Limit) {
	i := slices.IndexFunc(limits, func(l fetchlimit.Limit) bool { return l.Reason == fetchlimit.ByRule && l.IsPause() })
	if i < 0 || !ms.Any() {
		return
	}

	ms.mu.Lock()
	defer ms.mu.Unlock()

	delete(ms.backlogs, key)
	if limits[i].AllMembers || limits[i].AnyMember {
		delete(ms.backlogs, fetchlimit.MemberKey{Group: key.Group})
	}
	if m, known := ms.byKey.Peek(key); known {
		m.workload = workload{}
		m.slowStart = slowStart{}
	}
}

// SlowStartNewMemberID applies slow start to a member that returns from a removal under a new id, which the rule may
// not match.
func (ms *Members) SlowStartNewMemberID(key fetchlimit.MemberKey, removal fetchlimit.Limit) {
	now := time.Now()
	limit := removal.SlowStart(now)
	if limit.NoEase || limit.AllMembers {
		return
	}
	limit.Member = key
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.initLocked()
	ms.recordBacklogLocked(limit, now.Add(defaultLockDuration))
}

// recordBacklogLocked records a sign of a backlog. The caller holds the lock.
func (ms *Members) recordBacklogLocked(limit fetchlimit.Limit, until time.Time) {
	if _, known := ms.backlogs[limit.Member]; known || len(ms.backlogs) < maxMembers {
		ms.backlogs[limit.Member] = backlog{limit: limit, until: until}
	}
}

// advanceSlowStart follows each measurement. limitWasReached says that the limit has just held records back. The
// result says whether slow start is abandoned for the member now. The caller holds the lock.
func (ms *Members) advanceSlowStart(m *member, limitWasReached bool, now time.Time) (abandoned bool) {
	s := &m.slowStart
	if !s.isActive() {
		return false
	}

	quietTime := m.lockDuration / 6
	switch {
	case limitWasReached || m.holdsFullResponse():
		s.limitedAt = now
		// The first responses of any new member fill its limit, so those alone show no backlog.
		justEnded := now.Sub(s.limit.Ended) < m.lockDuration
		lasts := ms.backlogs[s.limit.Member].limit == s.limit || m.longestFullResponseStreak() >= m.lockDuration/3
		asksForSingles := m.lastLimit == 1 && m.fitLimit > 1 // any record fills such a fetch
		if justEnded || (lasts && !asksForSingles) {
			ms.recordBacklogLocked(s.limit, now.Add(m.lockDuration))
		}
	case now.Sub(s.startedAt) >= quietTime && now.Sub(s.limitedAt) >= quietTime:
		s.caughtUp = true
	}

	s.abandoned = m.isLimitStuckAtOne()
	return s.abandoned
}

// longestFullResponseStreak returns for how long a broker has filled each fetch of the member.
func (m *member) longestFullResponseStreak() (longest time.Duration) {
	for _, b := range m.brokers {
		if !b.lastFullAt.IsZero() {
			longest = max(longest, b.lastFullAt.Sub(b.fullSince))
		}
	}
	return longest
}

// mayCauseThrottle is false for a slow start whose limit is not reached, because it then costs no bytes.
func (m *member) mayCauseThrottle(now time.Time) bool {
	return !m.slowStart.isActive() || now.Sub(m.slowStart.limitedAt) < 2*quotaWindow
}

// batchSizeLimit returns the member's batch size limit, and whether it also finishes whole batches of the producer in
// time.
func (m *member) batchSizeLimit() (limit int32, wholeBatches bool) {
	const (
		maxHeldPerBroker   = 2   // responses, with franz-go; light traffic does not show that
		maxExtrapolation   = 16  // times the records that were measured
		usualProducerBatch = 500 // later batches may be larger than those so far
	)

	held := max(m.peakHeld, maxHeldPerBroker*len(m.brokers))
	extrapolated := batchLimitForSpeed(m.offsetsPerSecond(), m.lockDuration, held, maxExtrapolation*m.succeeded)
	limit = m.fitLimit
	if m.slowStart.caughtUp { // doubling up to each burst of live traffic would cost time and bytes
		limit = max(limit, m.provenLimit, extrapolated)
	}
	return limit, int64(max(limit, extrapolated)) >= max(m.producerBatch, usualProducerBatch)
}

// HoldsBack reports whether a slow start has held records back within the last lock duration.
func (ms *Members) HoldsBack(l fetchlimit.Limit) bool {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.backlogs[l.Member].limit == l
}
