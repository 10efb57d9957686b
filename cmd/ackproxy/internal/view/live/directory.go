package live

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/triage"
)

// directoryView has the groups that a viewer can select. Unlike the other parts, it is not about the selected one
// alone.
type directoryView struct {
	Total    int            `json:"total"`
	Matching int            `json:"matching"`
	Rows     []directoryRow `json:"rows"` // the most urgent first

	hasSelected   bool   // the page knows the selected group, whatever the search finds
	selectedPause string // the selected group's pause, if no member has met it
}

type directoryRow struct {
	Group string       `json:"group"`
	State triage.State `json:"state"`
	Limit string       `json:"limit,omitempty"` // the active limit, in a few words

	Lag *int64 `json:"lag,omitempty"` // of the topics for which it is known
	// Backlog is the result of the only check that needs no audit log.
	Backlog findings.CheckResult `json:"backlog,omitempty"`

	Open *openLettersView `json:"open_dead_letters,omitempty"`

	isInTrouble bool
	isExact     bool // the search has its whole name

	Solved bool `json:"solved,omitempty"` // only deliberate limits remain
	Lost   bool `json:"lost,omitempty"`   // records were lost in the period, whatever the leading finding is
	Paused bool `json:"paused,omitempty"`
}

// rank puts only the searched group and an active pause before a loss, which needs an action even after it has ended.
func (r directoryRow) rank() int {
	switch {
	case r.isExact:
		return -1
	case r.Paused:
		return 0
	case r.Lost:
		return 1
	case r.isInTrouble:
		return 2
	case r.Open.needsDecision():
		return 3
	}
	return 4
}

func isActivePause(l *findings.FetchLimit) bool {
	return l.Pause && !l.Leave && !l.DryRun && l.State == limitlog.Active
}

// buildGroupDirectory returns the groups that a search finds: all of those in trouble, the selected one, and the first
// of those with open dead letters and of the others.
func (m *model) buildGroupDirectory(s *overview, q *query, proxies *roster.Roster, letters *openLetters) directoryView {
	text := strings.ToLower(q.filter)
	found := m.searchGroups(s, text)
	pauses := findPauseRules(proxies, s.at)
	namedInPauses := pauses.namedGroups()
	// Dead letters and pauses outlast a group's events.
	for _, group := range slices.AppendSeq(letters.groupsWithDeadLetters(), maps.Keys(namedInPauses)) {
		found[group] = found[group] || strings.Contains(strings.ToLower(group), text)
	}

	for i := range proxies.Proxies {
		if p := &proxies.Proxies[i]; q.findsProxy(p) {
			for _, group := range p.Groups {
				if _, isListed := found[group]; isListed {
					found[group] = true
				}
			}
		}
	}

	lags := lagsByGroup(m.analysis.latest)
	v := directoryView{Total: len(found), Rows: []directoryRow{}}
	_, v.hasSelected = found[q.group]
	calm := 0
	undecided := 0
	limits := activeLimitLabelsByGroup(m.analysis.latest)

	add := func(g *triage.Group) {
		matches := found[g.Group]
		delete(found, g.Group)
		pausesGroup := func(l findings.FetchLimit) bool { return l.Group == g.Group && isActivePause(&l) }
		isPaused := slices.ContainsFunc(m.analysis.latest.Limits, pausesGroup)
		if rule := pauses.pauseOf(g.Group, namedInPauses, proxies, m.analysis.latest); rule != nil && !isPaused {
			isPaused = true
			limits[g.Group] = describePause(rule, s.at)
			if g.Group == q.group {
				v.selectedPause = limits[g.Group]
			}
		}
		if !matches {
			return
		}

		v.Matching++
		open := letters.viewOf(g.Group, s.at)
		hasRoom := true
		switch {
		case g.InTrouble(), isPaused:
		case open.needsDecision():
			undecided++
			hasRoom = undecided <= MaxLagGroups
		default:
			calm++
			hasRoom = calm <= maxGroupRows
		}

		if hasRoom || g.Group == q.group || g.Group == q.filter {
			v.Rows = append(v.Rows, directoryRow{
				Group:       g.Group,
				State:       g.State,
				Limit:       limits[g.Group],
				Lag:         lags[g.Group],
				Backlog:     g.Checks[findings.KeepsUp],
				Open:        open,
				isInTrouble: g.InTrouble(),
				isExact:     g.Group == q.filter,
				Solved:      g.IsSolved(m.analysis.latest),
				Lost:        g.HasLoss(m.analysis.latest),
				Paused:      isPaused,
			})
		}
	}

	for i := range m.analysis.groups {
		add(&m.analysis.groups[i])
	}

	for _, name := range slices.Sorted(maps.Keys(found)) { // too new or too idle for the report
		add(&triage.Group{Group: name, State: triage.NotChecked})
	}
	slices.SortStableFunc(v.Rows, func(a, b directoryRow) int { return a.rank() - b.rank() })
	return v
}

func lagsByGroup(r *findings.Report) map[string]*int64 {
	lags := map[string]*int64{}
	for i := range r.Topics {
		t := &r.Topics[i]
		switch {
		case t.Lag == nil:
		case lags[t.Group] == nil:
			lags[t.Group] = new(*t.Lag)
		default:
			*lags[t.Group] += *t.Lag
		}
	}
	return lags
}

// searchGroups says for each group whether a text in lower case finds it, or one of its topics, partitions or members.
func (m *model) searchGroups(s *overview, text string) map[string]bool {
	found := map[string]bool{}
	for i := range m.analysis.latest.Topics {
		t := &m.analysis.latest.Topics[i]
		found[t.Group] = found[t.Group] || strings.Contains(strings.ToLower(t.Group+"/"+t.Topic), text)
	}

	for _, g := range s.groups {
		found[g.Group] = found[g.Group] || len(g.matchingMembers(text)) > 0
	}

	for _, w := range m.windows.Values() {
		found[w.group] = found[w.group] || strings.Contains(strings.ToLower(w.id), text)
	}

	if text == "" { // all groups are found already, and a fleet has many members
		return found
	}
	for _, actor := range m.namedMembers() {
		if _, isListed := found[actor.group]; isListed && searchMatchesMember(text, actor.client, actor.proxy, actor.id) {
			found[actor.group] = true
		}
	}
	return found
}
