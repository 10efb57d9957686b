package ledger

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file tells whose deliveries the proxies have paused or limited, and when.

func (l *Ledger) recordFetchLimitEvent(e *story.Event) {
	if limit := e.Control.Limit; limit != nil && (l.Options.Group == "" || limit.Group == l.Options.Group) {
		l.limitReports.Add(&e.Event)
	}
}

// findFetchLimits sets the limits that reach into the period.
func (v *View) findFetchLimits() {
	hasEnded := func(id string) bool { return v.Streams[id] == nil || v.hasEnded(v.Streams[id]) }
	// The brokers' responses are about their present, so a limit explains them only if it was still reported then.
	fleet := limitlog.Fleet{
		Now:      max(v.End, v.QueriedAt),
		HasEnded: hasEnded,
		Serving:  v.ProxiesServing,
		Fetched:  v.proxiesFetchedSince,
	}

	v.FetchLimits = slices.DeleteFunc(v.limitReports.Limits(fleet), func(l *limitlog.Limit) bool {
		return l.To < v.From
	})
	v.LimitsByGroup = map[string][]*limitlog.Limit{}
	for _, l := range v.FetchLimits {
		if !l.DryRun {
			v.LimitsByGroup[l.Group] = append(v.LimitsByGroup[l.Group], l)
		}
	}
}

// ProxiesServing returns the proxies that have had members of a group between two times, with duplicates.
func (v *View) ProxiesServing(group string, from, to micros.Time) (proxies []string) {
	for _, m := range v.ByGroup[group] {
		if m.LastSeen >= from && m.FirstSeen <= to && !(v.IsGone(m) && to >= v.End) {
			proxies = append(proxies, m.Client.Proxy)
		}
	}

	// Only the latest time is known for idle members.
	if groupActivity := v.Activities[group]; groupActivity != nil && to >= v.End {
		for proxy, at := range groupActivity.proxies {
			if at >= from {
				proxies = append(proxies, proxy)
			}
		}
	}
	return proxies
}

func (v *View) proxiesFetchedSince(group string, from micros.Time) (proxies []string) {
	if groupActivity := v.Activities[group]; groupActivity != nil {
		for proxy, at := range groupActivity.fetched {
			if at >= from {
				proxies = append(proxies, proxy)
			}
		}
	}
	return proxies
}

// SpanOfLimit returns the time of a limit.
func SpanOfLimit(l *limitlog.Limit) Span {
	return Span{From: l.From, To: l.To, Ongoing: l.State == limitlog.Active}
}

// spanOfLimitOnMember returns when a limit applied to a member. That may be never.
func (v *View) spanOfLimitOnMember(l *limitlog.Limit, m *Member) (during Span) {
	for _, p := range l.Parts {
		_, met := p.Members[m.ID]
		mayBeOmitted := func() bool { return l.MembersOmitted && proxyLimitHasClientID(&p, m.Client.ID) }
		coveredOnProxy := p.Proxy == m.Client.Proxy && (l.AllMembers || mayBeOmitted())
		if met || coveredOnProxy {
			during = during.With(Span{From: p.From, To: p.To, Ongoing: p.State == limitlog.Active})
		}
	}

	if l.CoversGroup() && v.IsGone(m) { // it applies to whoever has replaced the member
		return SpanOfLimit(l)
	}
	return during
}

func proxyLimitHasClientID(p *limitlog.ProxyLimit, clientID string) bool {
	for _, met := range p.Members {
		if met == clientID {
			return true
		}
	}
	return false
}

// LimitApplies reports whether a limit has applied to a member during a span.
func (v *View) LimitApplies(l *limitlog.Limit, m *Member, during Span) bool {
	limited := v.spanOfLimitOnMember(l, m)
	return limited.From > 0 && limited.Overlaps(during)
}

// LimitsOn returns the limits that have applied to a member during a span.
func (v *View) LimitsOn(m *Member, during Span) []*limitlog.Limit {
	return slices.DeleteFunc(slices.Clone(v.LimitsByGroup[m.Group]), func(l *limitlog.Limit) bool {
		return !v.LimitApplies(l, m, during)
	})
}

// Present is the span of what goes on at the end of the period.
func (v *View) Present() Span { return Span{From: max(v.End, v.QueriedAt), Ongoing: true} }

// LongestUnlimited returns the longest part of a time in which no limit has kept records from a member.
func (v *View) LongestUnlimited(m *Member, during Span) Span {
	var withheld ranges.Set
	for _, l := range v.LimitsByGroup[m.Group] {
		if limited := v.spanOfLimitOnMember(l, m); l.Withholds() && limited.From > 0 && limited.Overlaps(during) {
			withheld.Set(int64(limited.From), int64(min(limited.To, ranges.Max)), true)
		}
	}

	if withheld.Len() == 0 {
		return during
	}

	longest := Span{From: during.From, To: during.From}
	for r := range withheld.Within(int64(during.From), int64(during.To)) {
		if !r.Value && micros.Duration(r.Last-r.First) > longest.Length() {
			longest = Span{
				From:    micros.Time(r.First),
				To:      micros.Time(r.Last),
				Ongoing: during.Ongoing && micros.Time(r.Last) == during.To,
			}
		}
	}
	return longest
}

// addFetchLimitsToTimeline adds the seconds of each column in which a proxy had a limit for the group.
func (v *View) addFetchLimitsToTimeline(table *timeline.Recorder, group string, boundaries []micros.Time) {
	for _, l := range v.LimitsByGroup[group] {
		who := "rule " + l.Rule
		if l.ByPolicy() {
			who = "policy " + cmp.Or(l.Policy, l.Reason)
		} else if l.Reason != event.ReasonRule {
			who = strings.ReplaceAll(l.Reason, "_", " ")
		}

		measure := timeline.Limited
		if l.Pause {
			measure = timeline.Paused
		}

		for i, start := range boundaries[:len(boundaries)-1] {
			if length := min(l.To, boundaries[i+1]).Sub(max(l.From, start)); length > 0 {
				table.Add(timeline.Key{
					Measure: measure,
					Detail:  who,
					Of:      timeline.Group,
				}, start, int64((length+micros.Second-1)/micros.Second))
			}
		}
	}
}

// RuleNote returns the note of a rule, or "".
func (v *View) RuleNote(policy, rule string) string {
	return v.limitReports.RuleNote(policy, rule, v.End)
}
