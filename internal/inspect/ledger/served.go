package ledger

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file tells which groups a gap in the log may be about. The result must not depend on the group that a report
// selects.

const maxServedGroups = 1000 // per proxy run

// groupTimes has groups with the time of their latest event.
type groupTimes map[string]micros.Time

func (g groupTimes) has(group string) bool {
	_, known := g[group]
	return known
}

func (g groupTimes) evictBefore(from micros.Time) {
	maps.DeleteFunc(g, func(_ string, at micros.Time) bool { return at < from })
}

// recordEarliest keeps the earliest time of a group.
func (g *groupTimes) recordEarliest(group string, at micros.Time) {
	first, known := (*g)[group]
	if (known && first <= at) || (!known && len(*g) >= maxServedGroups) {
		return
	}
	if *g == nil {
		*g = groupTimes{}
	}
	(*g)[strings.Clone(group)] = at
}

// recordGroupActivity adds an event of a group to s.served or s.waited.
func (s *Stream) recordGroupActivity(in *groupTimes, group string, at micros.Time) {
	latest, known := (*in)[group]
	switch {
	case known && at < latest.Add(micros.Second):
		// an assignment replaces the key, which would take a copy for each event
	case !known && len(*in) >= maxServedGroups:
		s.hasTooManyGroups = true
	default:
		if *in == nil {
			*in = groupTimes{}
		}
		(*in)[strings.Clone(group)] = at
	}
}

// recordWaitingGroup adds an event that shows a member of a group without records.
func (s *Stream) recordWaitingGroup(group string, from, to micros.Time) {
	s.recordGroupActivity(&s.waited, group, to)
	if s.waited.has(group) {
		s.firstWaited.recordEarliest(group, from)
	}
}

// servedGroupsByProxy returns the groups of each proxy that has delivered records, including those whose members only
// wait there. It leaves out a proxy with too many.
func (v *View) servedGroupsByProxy() map[string]map[string]bool {
	all := map[string]map[string]bool{}
	add := func(proxy, group string) {
		if all[proxy] == nil {
			all[proxy] = map[string]bool{}
		}
		all[proxy][group] = true
	}

	for _, s := range v.Streams {
		for group := range s.served {
			add(coverage.ProxyOf(s.ID), group)
		}
	}

	for key := range v.clients {
		add(key.Proxy, key.Group)
	}

	// What follows is never the whole list of a proxy. One that is not listed may have served any group.
	extend := func(proxy, group string) {
		if all[proxy] != nil {
			add(proxy, group)
		}
	}

	for _, s := range v.Streams {
		for group := range s.waited {
			extend(coverage.ProxyOf(s.ID), group)
		}
	}

	for proxy, group := range v.limitReports.ByProxy() { // a member that is removed sends no fetch
		extend(proxy, group)
	}

	for stream, groups := range v.SilentGroups { // their deliveries may be older than the events that were read
		for _, group := range groups {
			extend(coverage.ProxyOf(stream), group)
		}
	}

	for _, s := range v.Streams {
		if s.hasTooManyGroups {
			delete(all, coverage.ProxyOf(s.ID))
		}
	}
	return all
}

// MayHaveServed reports whether, by the events, a group may have used a proxy in any of its runs, even without a
// delivery.
func (l *Ledger) MayHaveServed(proxy, group string) bool {
	for _, s := range l.Streams {
		used := s.served.has(group) || s.waited.has(group) || s.hasTooManyGroups
		if used && coverage.ProxyOf(s.ID) == proxy {
			return true
		}
	}

	for limiting, limited := range l.limitReports.ByProxy() {
		if limiting == proxy && limited == group {
			return true
		}
	}
	return false
}

// GroupsAffectedBy returns the sorted names of the groups whose events may be missing in some gaps. It returns nil if
// they may be any group's.
func (v *View) GroupsAffectedBy(gaps ...coverage.Gap) []string {
	groups := map[string]bool{}
	for _, gap := range gaps {
		switch {
		case len(gap.Groups) > 0:
			for _, name := range gap.Groups {
				groups[name] = true
			}
		case v.served[gap.Proxy] == nil:
			return nil
		case gap.IsPluginOutage() && gap.Kind != coverage.Silent: // a plugin may have missed all events of a group
			return nil
		default:
			maps.Copy(groups, v.served[gap.Proxy])
		}
	}

	return slices.Sorted(maps.Keys(groups))
}

// IsAffectedBy reports whether a gap may be about a group of the report. Anybody can flood the log under an invented
// name.
func (v *View) IsAffectedBy(gap *coverage.Gap) bool {
	groups := v.GroupsAffectedBy(*gap)
	if v.Options.Group != "" {
		return groups == nil || slices.Contains(groups, v.Options.Group)
	}
	known := func(name string) bool { return v.GroupsByName[name] != nil || v.Activities[name] != nil }
	// its deliveries may be from before the events that were parsed
	mayBeUnread := len(gap.Groups) == 0 && v.Options.Topic == ""
	byHeartbeat := len(gap.Groups) > 0 && gap.Kind == coverage.Silent
	return groups == nil || mayBeUnread || byHeartbeat || slices.ContainsFunc(groups, known)
}
