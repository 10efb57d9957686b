package fetchlimit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	checkInterval     = 250 * time.Millisecond // between two checks whether the limits are still active
	repeatInterval    = time.Minute            // readers may lack the earlier events
	memberInterval    = 2 * time.Second        // the least time between two events that add members
	briefLimitTimeout = 30 * time.Second       // without a fetch, after which a brief limit or a rate has ended
	// without a fetch, after which a cap has ended, and a pause is no longer repeated
	abandonedAfter = 10 * time.Minute

	maxPerPrincipal = 1024 // pauses that the fetches of one principal can begin, and as many other limits
	maxMembers      = 16   // members that an event names
	maxName         = 100  // characters of a member's names
)

// Member is a member whose group a broker has confirmed.
type Member struct{ Principal, Group, ID, ClientID string }

// MemberKey identifies a member. Others can claim its group and id, but not its principal.
type MemberKey struct{ Principal, Group, ID string }

// Key returns what identifies the member. Its client id may differ between its connections.
func (m Member) Key() MemberKey { return MemberKey{Principal: m.Principal, Group: m.Group, ID: m.ID} }

// Tracker knows which limits are active for which groups, and reports their starts and ends. Set the fields before the
// first call. It is safe for concurrent use.
type Tracker struct {
	// IsLimitActive reports whether the cause of a limit still exists. It is not called for brief limits.
	IsLimitActive func(l Limit, group string) bool
	Report        func(kind string, c *event.Control) // may be nil
	// StartOffsets returns what is known about the start offsets of a group whose records wait, or nil. It must not
	// call the Tracker, and may be nil.
	StartOffsets func(group string) *event.Positions
	Log          zerolog.Logger

	anyWaits atomic.Bool // waiting is not empty

	mu            sync.Mutex
	active        map[periodKey]*limitPeriod
	quotaUsed     map[quotaKey]int       // how many active periods count against each quota
	waiting       map[string]int         // how many active periods keep records waiting, by group
	quotaWarnedAt time.Time              // when a used-up quota was last logged
	hidden        []event.HiddenDelivery // not reported yet
	closed        bool
	stop          chan struct{} // nil unless runReportLoop runs
	watching      sync.WaitGroup
}

type periodKey struct {
	Limit
	group string
}

// quotaKey keeps pauses apart, so that caps and dry runs cannot hide one.
type quotaKey struct {
	principal string
	pauses    bool
}

// limitPeriod is the time in which a limit is active for a group.
type limitPeriod struct {
	periodKey
	quota                     quotaKey
	firstFetchAt, lastFetchAt time.Time
	fetches                   int64
	members                   map[event.LimitedMember]time.Time // with their latest fetch
	omittedAt                 time.Time                         // the latest fetch of a member without room in members
	reportedAt                time.Time                         // zero: never
	newMember                 bool                              // a member was added since reportedAt
	// the start offsets or leaveUnseen have changed since reportedAt
	outdated    bool
	leaveUnseen map[string]bool // by member id; at most maxMembers
}

// RecordLimited records that a limit has met a request of a member. It returns at once.
func (t *Tracker) RecordLimited(l Limit, m Member) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.active[periodKey{Limit: l, group: m.Group}]
	if p == nil {
		q := quotaKey{principal: m.Principal, pauses: l.IsPause()}
		if t.closed || !t.fitsQuotaOrWarn(q, now) {
			return
		}
		p = t.beginPeriod(periodKey{Limit: l, group: m.Group}, q, now)
	}

	p.lastFetchAt = now
	p.fetches++
	p.recordMember(event.LimitedMember{MemberID: truncateName(m.ID), ClientID: truncateName(m.ClientID)}, now)
}

// RecordLeave records whether a member that a limit has paused was seen to leave its group.
func (t *Tracker) RecordLeave(l Limit, m Member, seen bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	p := t.active[periodKey{Limit: l, group: m.Group}]
	if p == nil {
		return
	}

	before := len(p.leaveUnseen) > 0
	if seen {
		delete(p.leaveUnseen, truncateName(m.ID))
	} else if len(p.leaveUnseen) < maxMembers {
		p.leaveUnseen[truncateName(m.ID)] = true
	}
	p.outdated = p.outdated || before != (len(p.leaveUnseen) > 0)
}

// AnyGroupWaits reports whether an active limit keeps the records of any group waiting. It takes no lock.
func (t *Tracker) AnyGroupWaits() bool { return t.anyWaits.Load() }

// GroupWaits reports whether an active limit keeps the records of a group waiting.
func (t *Tracker) GroupWaits(group string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiting[group] > 0
}

// adjustWaitingCount counts a period that begins or ends. The caller holds the lock.
func (t *Tracker) adjustWaitingCount(p *limitPeriod, change int) {
	if !p.KeepsWaiting() {
		return
	}
	t.waiting[p.group] += change
	if t.waiting[p.group] == 0 {
		delete(t.waiting, p.group)
	}
	t.anyWaits.Store(len(t.waiting) > 0)
}

// ReportAgain lets the limits that name the start offsets of a group be reported again, because those have changed.
func (t *Tracker) ReportAgain(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.active {
		p.outdated = p.outdated || (p.group == group && p.KeepsWaiting())
	}
}

func (t *Tracker) fitsQuotaOrWarn(q quotaKey, now time.Time) bool {
	if t.quotaUsed[q] < maxPerPrincipal {
		return true
	}
	if now.Sub(t.quotaWarnedAt) >= repeatInterval {
		t.quotaWarnedAt = now
		t.Log.Warn().Str("principal", q.principal).
			Msg("this user has too many limited groups: further limits apply, but are not in the audit log")
	}
	return false
}

func truncateName(name string) string {
	if len(name) <= maxName {
		return name
	}
	return fmt.Sprintf("%.*s", maxName, name)
}

func (t *Tracker) beginPeriod(k periodKey, q quotaKey, now time.Time) *limitPeriod {
	if t.active == nil {
		t.active = map[periodKey]*limitPeriod{}
		t.quotaUsed = map[quotaKey]int{}
		t.waiting = map[string]int{}
	}

	p := &limitPeriod{
		periodKey:    k,
		quota:        q,
		firstFetchAt: now,
		members:      map[event.LimitedMember]time.Time{},
		leaveUnseen:  map[string]bool{},
	}

	t.active[k] = p
	t.quotaUsed[q]++
	t.adjustWaitingCount(p, 1)
	t.startReportLoop()
	return p
}

// startReportLoop does nothing if the loop runs. The caller holds the lock.
func (t *Tracker) startReportLoop() {
	if t.stop == nil {
		stop := make(chan struct{})
		t.stop = stop
		t.watching.Go(func() { t.runReportLoop(stop) })
	}
}

func (p *limitPeriod) recordMember(m event.LimitedMember, now time.Time) {
	_, known := p.members[m]
	if !known && len(p.members) == maxMembers {
		p.newMember = p.newMember || now.Sub(p.omittedAt) > repeatInterval
		p.omittedAt = now
		return
	}
	p.newMember = p.newMember || !known
	p.members[m] = now
}

// runReportLoop reports until no limit is left.
func (t *Tracker) runReportLoop(stop <-chan struct{}) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for t.reportDueEvents() {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}

// reportDueEvents reports what is due, and returns false if nothing is left.
func (t *Tracker) reportDueEvents() (anyLeft bool) {
	for _, p := range t.activePeriods() {
		// without the lock, because it takes others
		isActive := p.Reason.concernsSingleFetch() || t.IsLimitActive(p.Limit, p.group)
		t.reportEvents(t.takeDueEvents(p, isActive, false))
	}
	t.reportHiddenDeliveries()

	t.mu.Lock()
	defer t.mu.Unlock()
	anyLeft = len(t.active)+len(t.hidden) > 0
	if !anyLeft {
		t.stop = nil
	}
	return anyLeft
}

// activePeriods returns the active limits, the oldest first.
func (t *Tracker) activePeriods() []*limitPeriod {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Values(t.active), func(a, b *limitPeriod) int {
		return a.firstFetchAt.Compare(b.firstFetchAt)
	})
}

// limitEvent is a report about a period.
type limitEvent struct {
	event.Control
	first bool
}

// takeDueEvents returns the events that are due for a period, and forgets it at its end.
func (t *Tracker) takeDueEvents(p *limitPeriod, isActive, stopping bool) (due []limitEvent) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()

	unused := p.isUnused(now)
	ended := stopping || !isActive || unused
	if p.reportedAt.IsZero() || (!ended && p.isReminderEventDue(now)) {
		maps.DeleteFunc(p.members, func(_ event.LimitedMember, at time.Time) bool {
			return p.lastFetchAt.Sub(at) > repeatInterval
		})
		due = append(due, limitEvent{Control: t.buildEvent(p, event.KindLimited), first: p.reportedAt.IsZero()})
		p.reportedAt = now
		p.newMember = false
		p.outdated = false
	}

	if !ended {
		return due
	}

	end := t.buildEvent(p, event.KindLimitEnded)
	end.To = toAuditTime(now)
	if unused || p.Reason.concernsSingleFetch() {
		end.To = toAuditTime(p.lastFetchAt)
	} else {
		end.Limit.AtStop = isActive
	}

	delete(t.active, p.periodKey)
	t.quotaUsed[p.quota]--
	t.adjustWaitingCount(p, -1)

	if t.quotaUsed[p.quota] == 0 {
		delete(t.quotaUsed, p.quota)
	}
	return append(due, limitEvent{Control: end})
}

// isUnused reports whether a limit has ended because it meets no more fetches. A pause lasts even without members.
func (p *limitPeriod) isUnused(now time.Time) bool {
	idle := now.Sub(p.lastFetchAt)
	if p.Reason.concernsSingleFetch() || p.IsRate() || p.Reason == Quota {
		return idle >= briefLimitTimeout
	}
	return idle >= abandonedAfter && !p.IsPause()
}

func (p *limitPeriod) isReminderEventDue(now time.Time) bool {
	since := now.Sub(p.reportedAt)
	mustNameNewMember := p.newMember && !p.AllMembers && !p.Reason.concernsSingleFetch()
	if p.outdated || mustNameNewMember {
		return since >= memberInterval
	}
	return since >= repeatInterval && now.Sub(p.lastFetchAt) < abandonedAfter
}

func (t *Tracker) buildEvent(p *limitPeriod, kind string) event.Control {
	limit := &event.FetchLimit{
		Group:          p.group,
		Policy:         p.Policy,
		Cause:          p.Cause,
		Rule:           p.Rule,
		Match:          p.Match,
		Pause:          p.Pause,
		Leave:          p.Leave,
		MaxRecords:     p.MaxRecords,
		FitLock:        p.FitLock,
		RatePerMember:  p.Rate,
		Until:          p.Until,
		DryRun:         p.DryRun,
		AllMembers:     p.AllMembers,
		MembersOmitted: p.lastFetchAt.Sub(p.omittedAt) < repeatInterval,
		Fetches:        p.fetches,
		LeaveUnseen:    len(p.leaveUnseen) > 0,
	}

	if t.StartOffsets != nil && p.KeepsWaiting() {
		limit.Positions = t.StartOffsets(p.group)
	}

	members := slices.SortedFunc(maps.Keys(p.members), func(a, b event.LimitedMember) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.MemberID, b.MemberID))
	})
	return event.Control{
		Kind:    kind,
		Reason:  string(p.Reason),
		From:    toAuditTime(p.firstFetchAt),
		Limit:   limit,
		Members: members,
	}
}

func toAuditTime(t time.Time) time.Time { return t.UTC().Truncate(time.Microsecond) }

func (t *Tracker) reportEvents(events []limitEvent) {
	for i := range events {
		t.logEvent(&events[i])
		if t.Report != nil {
			t.Report(events[i].Kind, &events[i].Control)
		}
	}
}

// startMessages has the levels and messages for the limits whose terms do not explain them.
var startMessages = map[Reason]struct {
	level   zerolog.Level
	message string
}{
	SlowStarting: {zerolog.InfoLevel,
		"a pause or a limit has ended, and slow start limits the batch size so that the backlog is processed within the lock duration"},
	HoldsRecords: {zerolog.InfoLevel,
		"a member removal has ended, but the member stays out of the group until it holds no records, because it might drop their acknowledgements when it rejoins"},
	NotRejoined: {zerolog.WarnLevel,
		"a member removal has ended, but the member has not rejoined its group, and gets no records. Restart it: " +
			"its client library must join after the error UNKNOWN_MEMBER_ID"},
	Quota: {zerolog.WarnLevel,
		"a quota has throttled a fetch with a batch size limit, so its records lose a delivery attempt and wait for their locks to expire. ackproxy now slows the member " +
			"to about three quarters of the quota. Each fetch transfers a whole producer batch, so raise the batch size limit or the quota"},
}

// logEvent logs the start or the end of a lasting limit.
func (t *Tracker) logEvent(e *limitEvent) {
	reason := Reason(e.Reason)
	isLoggedElsewhere := reason == PolicyFailed || reason == Drain
	if reason.concernsSingleFetch() || isLoggedElsewhere || e.Limit.AtStop {
		return
	}

	log := t.Log.With().Str("group", e.Limit.Group).Str("reason", e.Reason).Str("policy", e.Limit.Policy).Logger()
	if e.Limit.Rule != "" {
		log = log.With().Str("rule", e.Limit.Rule).Bool("dry_run", e.Limit.DryRun).Logger()
	}

	beginning, special := startMessages[reason]
	if special && !e.Limit.AllMembers && len(e.Members) > 0 {
		log = log.With().Str("client_id", e.Members[0].ClientID).Str("member", e.Members[0].MemberID).Logger()
	}

	switch {
	case e.Kind == event.KindLimitEnded:
		log.Info().Msg("a limit on the deliveries to a group has ended")
	case !e.first:
	case special:
		log.WithLevel(beginning.level).Msg(beginning.message)
	case e.Limit.DryRun:
		log.Info().Msg("a rule would limit the deliveries to a group")
	case e.Limit.Pause:
		log.Warn().Bool("members_leave", e.Limit.Leave).Msg("ackproxy pauses the deliveries to a group")
	default:
		log.Info().Msg("ackproxy limits the deliveries to a group")
	}
}

// Each calls f for each active limit, with its group.
func (t *Tracker) Each(f func(l Limit, group string)) {
	for _, p := range t.activePeriods() {
		f(p.Limit, p.group)
	}
}

// Close reports the end of all limits. Later calls of RecordLimited have no effect.
func (t *Tracker) Close() {
	t.mu.Lock()
	first := !t.closed
	t.closed = true

	if t.stop != nil {
		close(t.stop)
		t.stop = nil
	}
	t.mu.Unlock()

	t.watching.Wait()
	if !first {
		return
	}

	t.reportHiddenDeliveries()
	for _, p := range t.activePeriods() {
		t.reportEvents(t.takeDueEvents(p, p.Reason.concernsSingleFetch() || t.IsLimitActive(p.Limit, p.group), true))
	}
}
