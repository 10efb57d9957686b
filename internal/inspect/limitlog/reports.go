// Package limitlog is the one model of the pauses and limits that proxies put on deliveries. Start with [Reports],
// which keeps what each proxy has reported, in any order. A [Limit] joins the reports of all proxies.
package limitlog

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	// maxBytes bounds the memory of Reports. Beyond it, the limits that were reported longest ago are forgotten.
	maxBytes = 16 << 20
	// entryBytes is about the size of a report or a member, without its texts.
	entryBytes = 256
	maxMembers = 256 // per report
)

// Terms say who limits the fetches of a group, and how.
type Terms struct {
	Group  string `json:"group"`
	Reason string `json:"reason"`
	Policy string `json:"policy,omitempty"`
	Cause  string `json:"cause,omitempty"`
	Rule   string `json:"rule,omitempty"`
	Match  string `json:"match,omitempty"`

	Pause         bool    `json:"pause,omitempty"`
	Leave         bool    `json:"leave,omitempty"`
	MaxRecords    int32   `json:"max_records,omitempty"`
	FitLock       bool    `json:"fit_lock,omitempty"`
	RatePerMember float64 `json:"rate_per_member,omitempty"`
	DryRun        bool    `json:"dry_run,omitempty"`
	AllMembers    bool    `json:"all_members"` // on the proxies that report it

	Expires micros.Time `json:"-"` // 0 if the rule has no end
}

// TermsOf returns the terms in an event about a limit. They share its memory.
func TermsOf(c *event.Control) Terms {
	l := c.Limit
	t := Terms{
		Group:         l.Group,
		Reason:        c.Reason,
		Policy:        l.Policy,
		Cause:         l.Cause,
		Rule:          l.Rule,
		Match:         l.Match,
		Pause:         l.Pause,
		Leave:         l.Leave,
		MaxRecords:    l.MaxRecords,
		FitLock:       l.FitLock,
		RatePerMember: l.RatePerMember,
		DryRun:        l.DryRun,
		AllMembers:    l.AllMembers,
	}

	if !l.Until.IsZero() {
		t.Expires = micros.FromTime(l.Until)
	}
	return t
}

// Withholds reports whether members can go without records although some wait. A cap only makes their batches smaller.
func (t *Terms) Withholds() bool {
	return !t.DryRun && (t.Pause || t.RatePerMember > 0 || t.Reason == event.ReasonQuota)
}

// ByPolicy reports whether the reason is a policy that cannot decide.
func (t *Terms) ByPolicy() bool {
	return t.Reason == event.ReasonPolicyDown || t.Reason == event.ReasonPolicyFailed
}

// endsWithProxy reports whether only the memory of its proxy keeps a limit active.
func (t *Terms) endsWithProxy() bool {
	return t.Reason == event.ReasonEasing || t.Reason == event.ReasonQuota || t.Reason == event.ReasonHoldsRecords
}

// IsLimitKind reports whether control events of a kind are about a limit.
func IsLimitKind(kind string) bool { return kind == event.KindLimited || kind == event.KindLimitEnded }

// IsLasting reports whether an event is about the limit of a rule or a policy, or about what follows from that. The
// others concern single fetches, and explain no stall.
func IsLasting(c *event.Control) bool {
	if c == nil || c.Limit == nil || !IsLimitKind(c.Kind) {
		return false
	}
	t := Terms{Reason: c.Reason}
	return t.ByPolicy() || t.endsWithProxy() || c.Reason == event.ReasonRule || c.Reason == event.ReasonNotRejoined
}

type reportKey struct {
	Terms
	stream string
	from   micros.Time
}

// limitReport is what one run of a proxy has said about one limit.
type limitReport struct {
	reportedAt     micros.Time // the time of its latest event
	to             micros.Time // 0 until an event has the end
	atStop         bool
	fetches        int64
	members        map[string]string // client ids by member id
	membersOmitted bool
	bytes          int

	leaveUnseen  bool
	startOffsets StartOffsets
}

// Reports collects the events about limits. The zero value has none.
type Reports struct {
	all   map[reportKey]*limitReport
	bytes int

	statusByStream  map[string]*statusRules // by stream
	statusRuleCount int
}

// Parse returns an event if it is about a limit, and else nil. It does not parse other events.
func Parse(text []byte) *event.Event {
	line := auditline.Scan(text)
	if !IsLimitKind(string(line.ControlKind())) {
		return nil
	}
	e, err := event.Parse(text)
	if err != nil || e.Control == nil || e.Control.Limit == nil {
		return nil
	}
	return e
}

// AddLine is Add for the text of an event.
func (rs *Reports) AddLine(text []byte) {
	if e := Parse(text); e != nil {
		rs.Add(e)
	}
}

// Add takes an event of any kind, and keeps none of its memory.
func (rs *Reports) Add(e *event.Event) {
	c := e.Control
	if !IsLasting(c) {
		return
	}

	at := micros.FromTime(e.At())
	key := reportKey{Terms: TermsOf(c), stream: e.Stream.ID, from: micros.FromTime(c.From)}
	if key.from <= 0 {
		key.from = at
	}

	r := rs.getOrAddReport(key)
	r.reportedAt = max(r.reportedAt, at)
	r.fetches = max(r.fetches, c.Limit.Fetches)
	r.membersOmitted = r.membersOmitted || c.Limit.MembersOmitted

	if at == r.reportedAt {
		r.leaveUnseen = c.Limit.LeaveUnseen
	}
	if c.Kind == event.KindLimitEnded {
		r.to = max(micros.FromTime(cmp.Or(c.To, e.At())), key.from)
		r.atStop = c.Limit.AtStop
	}

	rs.addMemoryUsage(r, r.startOffsets.addFromEvent(c.Limit.Positions, at))
	for _, m := range c.Members {
		rs.addMember(r, m)
	}

	for rs.bytes > maxBytes {
		rs.evictOlderHalf()
	}
}

func (rs *Reports) getOrAddReport(key reportKey) *limitReport {
	if r := rs.all[key]; r != nil {
		return r
	}

	r := &limitReport{members: map[string]string{}}
	rs.addMemoryUsage(r, entryBytes)
	for _, text := range []*string{&key.Group, &key.Reason, &key.Policy, &key.Cause, &key.Rule, &key.Match, &key.stream} {
		*text = strings.Clone(*text)
		rs.addMemoryUsage(r, len(*text))
	}

	if rs.all == nil {
		rs.all = map[reportKey]*limitReport{}
	}

	rs.all[key] = r
	return r
}

func (rs *Reports) addMember(r *limitReport, m event.LimitedMember) {
	if _, known := r.members[m.MemberID]; known {
		return
	}
	if len(r.members) == maxMembers {
		r.membersOmitted = true
		return
	}
	r.members[strings.Clone(m.MemberID)] = strings.Clone(m.ClientID)
	rs.addMemoryUsage(r, entryBytes+len(m.MemberID)+len(m.ClientID))
}

func (rs *Reports) addMemoryUsage(r *limitReport, bytes int) {
	r.bytes += bytes
	rs.bytes += bytes
}

func (rs *Reports) evictOlderHalf() {
	keys := slices.SortedFunc(maps.Keys(rs.all), func(a, b reportKey) int {
		return cmp.Compare(rs.all[a].reportedAt, rs.all[b].reportedAt)
	})
	for _, key := range keys[:(len(keys)+1)/2] {
		rs.evictReport(key)
	}
}

func (rs *Reports) evictReport(key reportKey) {
	rs.bytes -= rs.all[key].bytes
	delete(rs.all, key)
}

// EvictBefore drops the limits of which no proxy has said anything since a time. Until then, it keeps the reports of
// proxies that have stopped, because they tell since when the limit has lasted.
func (rs *Reports) EvictBefore(before micros.Time, hasEnded func(stream string) bool) {
	rs.evictStatusRulesBefore(before, hasEnded)
	recent := map[Terms]bool{}
	for key, r := range rs.all {
		recent[key.Terms] = recent[key.Terms] || r.reportedAt >= before
	}
	for key, r := range rs.all {
		lifted := r.to > 0 && !r.atStop
		if r.reportedAt < before && (lifted || !recent[key.Terms]) {
			rs.evictReport(key)
		}
	}
}

// ByProxy yields the proxy and the group of each reported limit, in no order and with duplicates.
func (rs *Reports) ByProxy() iter.Seq2[string, string] {
	return func(yield func(proxy, group string) bool) {
		for key := range rs.all {
			if !yield(coverage.ProxyOf(key.stream), key.Group) {
				return
			}
		}
	}
}

// Groups returns the groups that have had a limit, in no order and with duplicates.
func (rs *Reports) Groups() (groups []string) {
	for key := range rs.all {
		groups = append(groups, key.Group)
	}
	return groups
}
