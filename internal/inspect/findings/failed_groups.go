package findings

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// FailureReason is the reason of each check of a group whose analysis has panicked.
const FailureReason = "An internal error has stopped the analysis. Standard error of this ackproxy process has the " +
	"details."

// addFailedGroups adds rows without any result, and keeps the checks of the report from being OK.
func (a *Analyzer) addFailedGroups(report *Report, failed ledger.FailedGroups, facts ledger.ExternalFacts) {
	if len(failed) == 0 {
		return
	}

	var names []string
	for _, group := range a.KnownGroups(facts) {
		if !failed.Has(group) || cmp.Or(a.Options.Group, group) != group {
			continue
		}
		names = append(names, group)
		for _, topic := range a.topicNamesOf(group) {
			report.Topics = append(report.Topics, newFailedTopicRow(group, topic))
		}
	}
	slices.SortStableFunc(report.Topics, func(a, b Topic) int { return cmp.Compare(a.Group, b.Group) })

	report.Failure = "Some audit events were not analysed. " + FailureReason
	if names != nil {
		report.Failure = "Nothing is known about " + english.NamedList("group", names, 3) + ". " + FailureReason
	}
	report.Notes = slices.Insert(report.Notes, 0, report.Failure)
	report.Checks = WorstCheckResults(append(slices.Clip(report.Topics), newFailedTopicRow("", "")))
}

// topicNamesOf returns the topics of a group in the log, or else one without a name.
func (a *Analyzer) topicNamesOf(group string) []string {
	names := map[string]bool{}
	if g := a.GroupsByName[group]; g != nil {
		for _, t := range g.Topics {
			if a.IsChosen(t) {
				names[t.Title()] = true
			}
		}
	}
	if len(names) == 0 {
		return []string{""}
	}
	return slices.Sorted(maps.Keys(names))
}

func newFailedTopicRow(group, topic string) Topic {
	row := Topic{
		Group:              group,
		Topic:              topic,
		Checks:             map[Question]CheckResult{},
		Reasons:            map[Question]string{},
		AcceptedAtDelivery: []int64{},
	}
	for _, q := range Questions {
		row.Checks[q] = NotChecked
		row.Reasons[q] = FailureReason
	}
	return row
}
