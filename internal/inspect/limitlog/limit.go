package limitlog

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// MaxRepeatInterval is how soon a proxy repeats the event about a limit that lasts. It does so each minute.
const MaxRepeatInterval = 2 * time.Minute

// clockSkew is how long after the end of a limit another proxy's event can be, and still be about the time before.
const clockSkew = 5 * time.Second

// State says whether a limit lasts.
type State string

// The states.
const (
	Active  State = "in_force"
	Unknown State = "unknown" // its proxies have stopped, or no longer report it
	Ended   State = "ended"
)

var stateOrder = []State{Active, Unknown, Ended}

// ProxyLimit is a limit on one run of a proxy.
type ProxyLimit struct {
	Proxy       string
	From, To    micros.Time // To is the present while it is active
	State       State
	Members     map[string]string // client ids of the limited members, by member id
	atStop      bool              // its proxy has stopped cleanly while it was active
	leaveUnseen bool
	stream      string
}

// Limit is a time in which some proxies had the same terms for a group.
type Limit struct {
	Terms
	From, To       micros.Time // To is the present while it is active
	Reported       micros.Time // the time of the latest event
	State          State
	Fetches        int64
	Parts          []ProxyLimit
	MembersOmitted bool
	LeaveUnseen    bool
	Note           string // the note of its rule
	// NotOn has the proxies that have served the group without this limit: lately, if it is active.
	NotOn        []string
	StartOffsets StartOffsets // only for a pause, a rate or a slow start
}

// Fleet is what a reader knows about the proxies.
type Fleet struct {
	Now micros.Time
	// HasEnded reports whether a stream has stopped, was killed, or has fallen silent.
	HasEnded func(stream string) bool
	// Serving returns the proxies that have served a group between two times.
	Serving func(group string, from, to micros.Time) []string
	// Fetched returns the proxies through which a broker has responded to a fetch of a group without an error, from a
	// time on. Only then does a proxy report its limits. It is nil if the reader does not know that.
	Fetched func(group string, from micros.Time) []string
}

// Limits returns the active limits first, then the latest first. Dry runs come last.
func (rs *Reports) Limits(f Fleet) []*Limit {
	keys := slices.SortedFunc(maps.Keys(rs.all), func(a, b reportKey) int {
		return cmp.Or(cmp.Compare(a.from, b.from), strings.Compare(a.stream, b.stream))
	})
	var all []*Limit
	latest := map[Terms]*Limit{}

	for _, key := range keys {
		r := rs.all[key]
		part := r.toProxyLimit(key, f)
		l := latest[key.Terms]
		if l == nil || !l.continuesAt(part.From) {
			l = &Limit{Terms: key.Terms, From: part.From}
			latest[key.Terms] = l
			all = append(all, l)
		}
		l.addProxyLimit(part, r)
	}

	for _, l := range all {
		l.findProxiesWithoutLimit(f)
		l.LeaveUnseen = l.hasUnconfirmedMemberRemoval()
		if l.Reason == event.ReasonRule {
			l.Note = rs.noteOfLimit(l)
		}
		if l.Reason == event.ReasonRule && len(l.NotOn) > 0 {
			having := rs.proxiesWithRuleInStatus(l, all, f)
			l.NotOn = slices.DeleteFunc(l.NotOn, func(proxy string) bool { return having[proxy] })
		}
	}

	for _, l := range latest {
		if l.wasLiftedByRestart(f) {
			l.State = Ended
		}
	}

	slices.SortFunc(all, compareLimits)
	return all
}

func (r *limitReport) toProxyLimit(key reportKey, f Fleet) ProxyLimit {
	p := ProxyLimit{
		Proxy:       coverage.ProxyOf(key.stream),
		stream:      key.stream,
		From:        key.from,
		To:          r.to,
		State:       Ended,
		Members:     r.members,
		leaveUnseen: r.leaveUnseen,
	}

	switch {
	case r.atStop:
		p.State = Unknown
		p.atStop = true
	case r.to > 0:
	case f.HasEnded(key.stream) || f.Now.Sub(r.reportedAt) > micros.FromDuration(MaxRepeatInterval):
		p.To = max(r.reportedAt, p.From)
		p.State = Unknown
	default:
		p.To = max(f.Now, r.reportedAt, p.From)
		p.State = Active
	}

	hasProxyEnded := func() bool { return r.atStop || f.HasEnded(key.stream) }
	if p.State == Unknown && key.endsWithProxy() && hasProxyEnded() {
		p.State = Ended
	}
	if p.State == Active && key.Expires != 0 && key.Expires <= f.Now { // the event about its end is on its way
		p.To = max(key.Expires, p.From)
		p.State = Ended
	}
	return p
}

// continuesAt reports whether a part that begins at a time continues the limit. A proxy's successor needs a while to
// start.
func (l *Limit) continuesAt(at micros.Time) bool {
	awaitsSuccessor := l.State == Unknown && at.Sub(l.To) <= micros.FromDuration(MaxRepeatInterval)
	return at <= l.To || l.State == Active || awaitsSuccessor
}

// hasUnconfirmedMemberRemoval reports whether a proxy has missed the heartbeats of a member that no other proxy has
// removed.
func (l *Limit) hasUnconfirmedMemberRemoval() bool {
	for _, p := range l.Parts {
		if !p.leaveUnseen {
			continue
		}

		for id := range p.Members {
			hasTakenOut := func(other ProxyLimit) bool {
				_, met := other.Members[id]
				overlaps := other.From <= p.To && p.From <= other.To
				return met && !other.leaveUnseen && overlaps
			}
			if !slices.ContainsFunc(l.Parts, hasTakenOut) {
				return true
			}
		}
	}

	return false
}

func (l *Limit) addProxyLimit(p ProxyLimit, r *limitReport) {
	if p.State == Active || (l.State != Active && p.To >= l.To) {
		l.State = p.State
	}
	l.Parts = append(l.Parts, p)
	l.To = max(l.To, p.To)
	l.Reported = max(l.Reported, r.reportedAt)
	l.Fetches += r.fetches
	l.MembersOmitted = l.MembersOmitted || r.membersOmitted
	l.StartOffsets.merge(&r.startOffsets)
}

func (l *Limit) findProxiesWithoutLimit(f Fleet) {
	if !l.AllMembers || l.Reason == event.ReasonEasing { // each proxy ends a slow start by itself
		return
	}

	from := l.From
	if l.State == Active {
		from = max(from, f.Now.Add(-micros.FromDuration(MaxRepeatInterval)))
	}

	hasLimit := map[string]bool{}
	for _, p := range l.Parts {
		// A proxy that has stopped had the limit to its end, but one that has lifted it serves the group again.
		hasLimit[p.Proxy] = hasLimit[p.Proxy] || l.State != Active || p.State != Ended
	}

	others := slices.DeleteFunc(f.Serving(l.Group, from, l.To), func(proxy string) bool { return hasLimit[proxy] })
	slices.Sort(others)
	l.NotOn = slices.Compact(others)
}

// wasLiftedByRestart reports whether the proxies of a limit have stopped, and a successor has passed fetches of the
// group without it. That happens if a rule is removed with a restart.
func (l *Limit) wasLiftedByRestart(f Fleet) bool {
	mayRun := func(p ProxyLimit) bool { return p.State == Unknown && !p.atStop }
	if l.State != Unknown || f.Fetched == nil || slices.ContainsFunc(l.Parts, mayRun) {
		return false
	}
	if !l.AllMembers { // the successor's members may be others
		return false
	}
	return slices.ContainsFunc(f.Fetched(l.Group, l.To.Add(micros.FromDuration(clockSkew))), l.wouldApplyOnProxy)
}

// wouldApplyOnProxy reports whether a proxy would report the limit if that were still active. A rule can select proxies
// by their names. Only a pause shows whether it does, since it then makes members leave.
func (l *Limit) wouldApplyOnProxy(proxy string) bool {
	hadIt := slices.ContainsFunc(l.Parts, func(p ProxyLimit) bool { return p.Proxy == proxy && p.atStop })
	pausesAllProxies := l.Pause && !l.Leave
	return hadIt || (pausesAllProxies && !slices.Contains(l.NotOn, proxy))
}

func compareLimits(a, b *Limit) int {
	rank := func(l *Limit) int {
		if l.DryRun {
			return len(stateOrder) + slices.Index(stateOrder, l.State)
		}
		return slices.Index(stateOrder, l.State)
	}

	return cmp.Or(
		cmp.Compare(rank(a), rank(b)),
		cmp.Compare(b.From, a.From),
		strings.Compare(a.Group, b.Group),
		strings.Compare(a.Rule, b.Rule),
		strings.Compare(a.Policy, b.Policy),
	)
}

// CurrentParts returns the active parts, or all if the limit is over.
func (l *Limit) CurrentParts() []ProxyLimit {
	return slices.DeleteFunc(slices.Clone(l.Parts), func(p ProxyLimit) bool {
		return l.State == Active && p.State != Active
	})
}

// CoversGroup reports whether the limit is for each member, and no proxy is known to serve the group without it. A
// limit that makes members leave selects some.
func (l *Limit) CoversGroup() bool { return l.AllMembers && !l.Leave && len(l.NotOn) == 0 }

// NamesMember reports whether an event names a member.
func (l *Limit) NamesMember(memberID string) bool {
	return slices.ContainsFunc(l.Parts, func(p ProxyLimit) bool {
		_, met := p.Members[memberID]
		return met
	})
}
