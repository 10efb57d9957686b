package live

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// checksView has the check results of "ackproxy report" for a group, which need not have members.
type checksView struct {
	Group   string                                     `json:"group"`
	Checks  map[findings.Question]findings.CheckResult `json:"checks"`  // the worst of its topics
	Reasons map[findings.Question]string               `json:"reasons"` // from a topic with that result
	Lag     *int64                                     `json:"lag,omitempty"`

	findingCount int // checks that have a finding
}

// visibleGroupChecks returns the check results for the groups that a viewer sees, and for the worst of those that have
// no members. topics are sorted by group.
func visibleGroupChecks(topics []findings.Topic, shown groupsView, filter string) []checksView {
	listed := []checksView{}
	others := []checksView{}
	for len(topics) > 0 {
		group := topics[0].Group
		n := slices.IndexFunc(topics, func(t findings.Topic) bool { return t.Group != group })
		if n < 0 {
			n = len(topics)
		}

		switch {
		case slices.ContainsFunc(shown.Rows, func(g groupView) bool { return g.Group == group }):
			listed = append(listed, summarizeGroupChecks(topics[:n]))
		case !shown.withMembers[group] && strings.Contains(strings.ToLower(group), strings.ToLower(filter)):
			others = append(others, summarizeGroupChecks(topics[:n]))
		}
		topics = topics[n:]
	}

	slices.SortStableFunc(others, func(a, b checksView) int { return cmp.Compare(b.findingCount, a.findingCount) })
	return append(listed, others[:min(len(others), maxGroupRows)]...)
}

// summarizeGroupChecks sums up the topics of one group.
func summarizeGroupChecks(topics []findings.Topic) checksView {
	v := checksView{
		Group:   topics[0].Group,
		Checks:  findings.WorstCheckResults(topics),
		Reasons: map[findings.Question]string{},
	}

	for question, result := range v.Checks {
		t := topics[slices.IndexFunc(topics, func(t findings.Topic) bool { return t.Checks[question] == result })]
		v.Reasons[question] = suggest.InSentence(t.Reasons[question])
		if t.Topic != "" {
			v.Reasons[question] = english.Named("Topic", t.Topic) + ": " + v.Reasons[question]
		}
		if result == findings.Found {
			v.findingCount++
		}
	}

	var lag int64
	for _, t := range topics {
		if t.Lag == nil {
			return v
		}
		lag += *t.Lag
	}

	v.Lag = &lag
	return v
}
