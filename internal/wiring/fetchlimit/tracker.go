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
	checkInterval  = 250 * time.Millisecond // between two checks whether the limits are still active
	repeatInterval = time.Minute            // readers may lack the earlier events
	memberInterval = 2 * time.Second        // the least time between two events that add members
	briefEnd       = 30 * time.Second       // without a fetch, after which a brief limit or a rate has ended
	abandonedAfter = 10 * time.Minute       // without a fetch, after which a cap has ended, and a pause is no longer repeated

	maxPerPrincipal = 1024 // pauses that the fetches of one principal can begin, and as many other limits
	maxMembers      = 16   // members that an event names
	maxName         = 100  // characters of a member's names
)

// Member is a member whose group a broker has confirmed.
type Member struct{ Principal, Group, ID, ClientID string }

// MemberKey identifies a member. Others can claim its group and id, but not its principal.
type MemberKey struct{ Principal, Group, ID string }

// Key returns what identifies the member. Its client id may differ between its connections.
func (m Member) Key() MemberKey { return MemberKey{m.Principal, m.Group, m.ID} }

// Tracker knows which limits are active for which groups, and reports their starts and ends. Set the fields before the first call. It is safe for concurrent use.
type Tracker struct {
	// InForce reports whether the cause of a limit still exists. It is not called for brief limits.
	InForce func(l Limit, group string) bool
	Report  func(kind string, c *event.Control) // may be nil
	// Positions returns what is known about the start offsets of a group whose records wait, or nil. It must not call the Tracker, and may be nil.
	Positions func(group string) *event.Positions
	Log       zerolog.Logger

	anyWaits atomic.Bool // waiting is not empty

	mu       sync.Mutex
	active   map[key]*period
	begun    map[quota]int  // how many active periods count against each quota
	waiting  map[string]int // how many active periods keep records waiting, by group
	warned   time.Time      // when a used-up quota was last logged
	closed   bool
	stop     chan struct{} // nil unless runReportLoop runs
	watching sync.WaitGroup
}

type key struct {
	Limit
	group string
}

// quota keeps pauses apart, so that caps and dry runs cannot hide one.
type quota struct {
	principal string
	pauses    bool
}

// period is the time in which a limit is active for a group.
type period struct {
	key
	quota       quota
	from, last  time.Time
	fetches     int64
	members     map[event.LimitedMember]time.Time // with their latest fetch
	omitted     time.Time                         // the latest fetch of a member without room in members
	reported    time.Time                         // zero: never
	newMember   bool                              // a member was added since reportedAt
	outdated    bool                              // the start offsets or leaveUnseen have changed since reportedAt
	leaveUnseen map[string]bool                   // by member id; at most maxMembers
}

// Note records that a limit has met a request of a member. It returns at once.
func (t *Tracker) Note(l Limit, m Member) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.active[key{l, m.Group}]
	if p == nil {
		q := quota{m.Principal, l.IsPause()}
		if t.closed || !t.hasRoom(q, now) {
			return
		}
		p = t.begin(key{l, m.Group}, q, now)
	}
	p.last = now
	p.fetches++
	p.noteMember(event.LimitedMember{MemberID: shorten(m.ID), ClientID: shorten(m.ClientID)}, now)
}

// NoteLeave records whether a member that a limit has paused was seen to leave its group.
func (t *Tracker) NoteLeave(l Limit, m Member, seen bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.active[key{l, m.Group}]
	if p == nil {
		return
	}
	before := len(p.leaveUnseen) > 0
	if seen {
		delete(p.leaveUnseen, shorten(m.ID))
	} else if len(p.leaveUnseen) < maxMembers {
		p.leaveUnseen[shorten(m.ID)] = true
	}
	p.outdated = p.outdated || before != (len(p.leaveUnseen) > 0)
}

// AnyWaits reports whether an active limit keeps the records of any group waiting. It takes no lock.
func (t *Tracker) AnyWaits() bool { return t.anyWaits.Load() }

// GroupWaits reports whether an active limit keeps the records of a group waiting.
func (t *Tracker) Waits(group string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waiting[group] > 0
}

// countWaiting counts a period that begins or ends. The caller holds the lock.
func (t *Tracker) countWaiting(p *period, change int) {
	if !p.KeepsWaiting() {
		return
	}
	t.waiting[p.group] += change
	if t.waiting[p.group] == 0 {
		delete(t.waiting, p.group)
	}
	t.anyWaits.Store(len(t.waiting) > 0)
}

// Repeat lets the limits that name the start offsets of a group be reported again, because those have changed.
func (t *Tracker) Repeat(group string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.active {
		p.outdated = p.outdated || p.group == group && p.KeepsWaiting()
	}
}

func (t *Tracker) hasRoom(q quota, now time.Time) bool {
	if t.begun[q] < maxPerPrincipal {
		return true
	}
	if now.Sub(t.warned) >= repeatInterval {
		t.warned = now
		t.Log.Warn().Str("principal", q.principal).Msg("this user has too many limited groups: further limits apply, but are not in the audit log")
	}
	return false
}

func shorten(name string) string {
	if len(name) <= maxName {
		return name
	}
	return fmt.Sprintf("%.*s", maxName, name)
}

func (t *Tracker) begin(k key, q quota, now time.Time) *period {
	if t.active == nil {
		t.active = map[key]*period{}
		t.begun = map[quota]int{}
		t.waiting = map[string]int{}
	}
	p := &period{key: k, quota: q, from: now, members: map[event.LimitedMember]time.Time{}, leaveUnseen: map[string]bool{}}
	t.active[k] = p
	t.begun[q]++
	t.countWaiting(p, 1)
	if t.stop == nil {
		stop := make(chan struct{})
		t.stop = stop
		t.watching.Go(func() { t.watch(stop) })
	}
	return p
}

func (p *period) noteMember(m event.LimitedMember, now time.Time) {
	_, known := p.members[m]
	if !known && len(p.members) == maxMembers {
		p.newMember = p.newMember || now.Sub(p.omitted) > repeatInterval
		p.omitted = now
		return
	}
	p.newMember = p.newMember || !known
	p.members[m] = now
}

// watch reports until no limit is left.
func (t *Tracker) watch(stop <-chan struct{}) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for t.check() {
		select {
		case <-stop:
			return
		case <-tick.C:
		}
	}
}

// check reports what is due, and returns false if no limit is left.
func (t *Tracker) check() bool {
	for _, p := range t.periods() {
		inForce := p.Reason.brief() || t.InForce(p.Limit, p.group) // without the lock, because it takes others
		t.report(t.advance(p, inForce, false))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.active) == 0 {
		t.stop = nil
	}
	return len(t.active) > 0
}

// periods returns the active limits, the oldest first.
func (t *Tracker) periods() []*period {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.SortedFunc(maps.Values(t.active), func(a, b *period) int { return a.from.Compare(b.from) })
}

// line is a report about a period.
type line struct {
	event.Control
	first bool
}

// advance returns the events that are due for a period, and forgets it at its end.
func (t *Tracker) advance(p *period, inForce, stopping bool) (due []line) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	unused := p.isUnused(now)
	ended := stopping || !inForce || unused
	if p.reported.IsZero() || !ended && p.repeats(now) {
		maps.DeleteFunc(p.members, func(_ event.LimitedMember, at time.Time) bool { return p.last.Sub(at) > repeatInterval })
		due = append(due, line{t.describe(p, event.KindLimited), p.reported.IsZero()})
		p.reported = now
		p.newMember = false
		p.outdated = false
	}
	if !ended {
		return due
	}
	end := t.describe(p, event.KindLimitEnded)
	end.To = inLog(now)
	if unused || p.Reason.brief() {
		end.To = inLog(p.last)
	} else {
		end.Limit.AtStop = inForce
	}
	delete(t.active, p.key)
	t.begun[p.quota]--
	t.countWaiting(p, -1)
	if t.begun[p.quota] == 0 {
		delete(t.begun, p.quota)
	}
	return append(due, line{Control: end})
}

// isUnused reports whether a limit has ended because it meets no more fetches. A pause lasts even without members.
func (p *period) isUnused(now time.Time) bool {
	idle := now.Sub(p.last)
	if p.Reason.brief() || p.IsRate() || p.Reason == Quota {
		return idle >= briefEnd
	}
	return idle >= abandonedAfter && !p.IsPause()
}

func (p *period) repeats(now time.Time) bool {
	since := now.Sub(p.reported)
	mustNameNewMember := p.newMember && !p.AllMembers && !p.Reason.brief()
	if p.outdated || mustNameNewMember {
		return since >= memberInterval
	}
	return since >= repeatInterval && now.Sub(p.last) < abandonedAfter
}

func (t *Tracker) describe(p *period, kind string) event.Control {
	limit := &event.FetchLimit{
		Group: p.group, Policy: p.Policy, Rule: p.Rule, Match: p.Match,
		Pause: p.Pause, Leave: p.Leave, MaxRecords: p.MaxRecords, FitLock: p.FitLock, RatePerMember: p.Rate, Until: p.Until, DryRun: p.DryRun,
		AllMembers: p.AllMembers, MembersOmitted: p.last.Sub(p.omitted) < repeatInterval, Fetches: p.fetches, LeaveUnseen: len(p.leaveUnseen) > 0,
	}
	if t.Positions != nil && p.KeepsWaiting() {
		limit.Positions = t.Positions(p.group)
	}
	members := slices.SortedFunc(maps.Keys(p.members), func(a, b event.LimitedMember) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.MemberID, b.MemberID))
	})
	return event.Control{Kind: kind, Reason: string(p.Reason), From: inLog(p.from), Limit: limit, Members: members}
}

func inLog(t time.Time) time.Time { return t.UTC().Truncate(time.Microsecond) }

func (t *Tracker) report(lines []line) {
	for i := range lines {
		t.log(&lines[i])
		if t.Report != nil {
			t.Report(lines[i].Kind, &lines[i].Control)
		}
	}
}

// beginnings has the levels and messages for the limits whose terms do not explain them.
var beginnings = map[Reason]struct {
	level   zerolog.Level
	message string
}{
	Easing:       {zerolog.InfoLevel, "a pause or a limit has ended, and slow start limits the batch size so that the backlog is processed within the lock duration"},
	HoldsRecords: {zerolog.InfoLevel, "a member removal has ended, but the member stays out of the group until it holds no records, because it might drop their acknowledgements when it rejoins"},
	NotRejoined: {zerolog.WarnLevel, "a member removal has ended, but the member has not rejoined its group, and gets no records. Restart it: " +
		"its client library must join after the error UNKNOWN_MEMBER_ID"},
	Quota: {zerolog.WarnLevel, "a quota has throttled a fetch with a batch size limit, so its records lose a delivery attempt and wait for their locks to expire. ackproxy now slows the member " +
		"to about three quarters of the quota. Each fetch transfers a whole producer batch, so raise the batch size limit or the quota"},
}

// logEvent logs the start or the end of a lasting limit.
func (t *Tracker) log(l *line) {
	reason := Reason(l.Reason)
	isLoggedElsewhere := reason == PolicyFailed || reason == Drain
	if reason.brief() || isLoggedElsewhere || l.Limit.AtStop {
		return
	}
	log := t.Log.With().Str("group", l.Limit.Group).Str("reason", l.Reason).Str("policy", l.Limit.Policy).Logger()
	if l.Limit.Rule != "" {
		log = log.With().Str("rule", l.Limit.Rule).Bool("dry_run", l.Limit.DryRun).Logger()
	}
	beginning, special := beginnings[reason]
	if special && !l.Limit.AllMembers && len(l.Members) > 0 {
		log = log.With().Str("client_id", l.Members[0].ClientID).Str("member", l.Members[0].MemberID).Logger()
	}
	switch {
	case l.Kind == event.KindLimitEnded:
		log.Info().Msg("a limit on the deliveries to a group has ended")
	case !l.first:
	case special:
		log.WithLevel(beginning.level).Msg(beginning.message)
	case l.Limit.DryRun:
		log.Info().Msg("a rule would limit the deliveries to a group")
	case l.Limit.Pause:
		log.Warn().Bool("members_leave", l.Limit.Leave).Msg("ackproxy pauses the deliveries to a group")
	default:
		log.Info().Msg("ackproxy limits the deliveries to a group")
	}
}

// Each calls f for each active limit, with its group.
func (t *Tracker) Each(f func(l Limit, group string)) {
	for _, p := range t.periods() {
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
	for _, p := range t.periods() {
		t.report(t.advance(p, p.Reason.brief() || t.InForce(p.Limit, p.group), true))
	}
}
