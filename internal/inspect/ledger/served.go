package ledger

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// This file tells which groups a gap in the log may be about. The answer must not depend on the group that a report selects.

const mostServedGroups = 1000 // of one run

// noteServed notes that a line of a stream has a delivery to a group.
func (s *Stream) noteServed(group string, at int64) {
	latest, known := s.served[group]
	switch {
	case known && at < latest+Second: // an assignment replaces the key, which would take a copy for each line
	case !known && len(s.served) >= mostServedGroups:
		s.servedMore = true
	default:
		if s.served == nil {
			s.served = map[string]int64{}
		}
		s.served[strings.Clone(group)] = at
	}
}

// servedByProxy returns the groups of each proxy that has delivered records, including those whose members only wait there.
// It leaves out a proxy with too many.
func (v *View) servedByProxy() map[string]map[string]bool {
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
	for group, of := range v.Activities {
		for proxy := range of.proxies {
			if all[proxy] != nil {
				add(proxy, group)
			}
		}
	}
	for proxy, group := range v.limitReports.ByProxy() { // a member that is taken out sends no fetch
		if all[proxy] != nil {
			add(proxy, group)
		}
	}
	for _, s := range v.Streams {
		if s.servedMore {
			delete(all, coverage.ProxyOf(s.ID))
		}
	}
	return all
}

// HasServed reports whether the lines show that a group has used a proxy in any of its runs, even without a delivery.
func (a *Ledger) HasServed(proxy, group string) bool {
	for _, s := range a.Streams {
		if _, served := s.served[group]; served && coverage.ProxyOf(s.ID) == proxy {
			return true
		}
	}
	for limiting, limited := range a.limitReports.ByProxy() {
		if limiting == proxy && limited == group {
			return true
		}
	}
	of := a.Activities[group]
	return of != nil && of.proxies[proxy] > 0
}

// GroupsOf returns the sorted names of the groups whose events may be missing in some gaps. It returns nil if they may be any group's.
func (v *View) GroupsOf(gaps ...coverage.Gap) []string {
	groups := map[string]bool{}
	for _, gap := range gaps {
		switch {
		case len(gap.Groups) > 0:
			for _, name := range gap.Groups {
				groups[name] = true
			}
		case v.served[gap.Proxy] == nil:
			return nil
		default:
			maps.Copy(groups, v.served[gap.Proxy])
		}
	}
	return slices.Sorted(maps.Keys(groups))
}

// Concerns reports whether a gap may be about a group of the report. Anybody can flood the log under an invented name.
func (v *View) Concerns(gap *coverage.Gap) bool {
	groups := v.GroupsOf(*gap)
	if v.Options.Group != "" {
		return groups == nil || slices.Contains(groups, v.Options.Group)
	}
	known := func(name string) bool { return v.GroupsByName[name] != nil || v.Activities[name] != nil }
	mayBeUnread := len(gap.Groups) == 0 && v.Options.Topic == "" // its deliveries may be from before the lines that were parsed
	return groups == nil || mayBeUnread || slices.ContainsFunc(groups, known)
}
