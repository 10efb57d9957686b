package live

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
)

// raiseGroupsWithGrowingLag makes a group without members urgent while records arrive for it. A report takes such a
// group for abandoned after some minutes, but the page has the history of its lag.
func (a *analysis) raiseGroupsWithGrowingLag() {
	if a.lagHistory == nil {
		return
	}

	lacksMembers := func(i int) bool { return a.latest.Findings[i].Causes[findings.CauseNoMembers] > 0 }
	for i := range a.groups {
		g := &a.groups[i]
		if g.State == triage.Steady && slices.ContainsFunc(g.Findings, lacksMembers) && hasGrown(a.lagHistory(g.Group)) {
			g.State = triage.Ongoing
		}
	}

	rank := func(g triage.Group) int {
		if g.State == triage.Ongoing {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(a.groups, func(a, b triage.Group) int { return rank(a) - rank(b) })
}

// hasGrown reports whether the latest known lag is above the first.
func hasGrown(samples []LagSample) bool {
	known := slices.DeleteFunc(samples, func(s LagSample) bool { return s.Lag == nil })
	return len(known) > 1 && *known[len(known)-1].Lag > *known[0].Lag
}
