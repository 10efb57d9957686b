package live

import (
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/triage"
)

// directoryView has the groups that a viewer can select. Unlike the other parts, it is not about the selected one
// alone.
type directoryView struct {
	Total    int            `json:"total"`
	Matching int            `json:"matching"`
	Rows     []directoryRow `json:"rows"` // the most urgent first
}

type directoryRow struct {
	Group string       `json:"group"`
	State triage.State `json:"state"`
	Limit string       `json:"limit,omitempty"` // the active limit, in a few words

	Solved bool `json:"solved,omitempty"` // only deliberate limits remain
}

// buildGroupDirectory returns the groups that a search finds: all of those in trouble, the selected one, and the first
// of the others.
func (m *model) buildGroupDirectory(s *overview, q *query) directoryView {
	found := m.searchGroups(s, strings.ToLower(q.filter))
	v := directoryView{Total: len(found), Rows: []directoryRow{}}
	calm := 0
	limits := activeLimitLabelsByGroup(m.analysis.latest)

	add := func(g *triage.Group) {
		matches := found[g.Group]
		delete(found, g.Group)
		if !matches {
			return
		}

		v.Matching++
		if !g.InTrouble() {
			calm++
		}

		if g.InTrouble() || g.Group == q.group || calm <= maxGroupRows {
			v.Rows = append(v.Rows, directoryRow{
				Group:  g.Group,
				State:  g.State,
				Limit:  limits[g.Group],
				Solved: g.IsSolved(m.analysis.latest),
			})
		}
	}

	for i := range m.analysis.groups {
		add(&m.analysis.groups[i])
	}

	for _, name := range slices.Sorted(maps.Keys(found)) { // too new or too idle for the report
		add(&triage.Group{Group: name, State: triage.NotChecked})
	}
	return v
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
	return found
}
