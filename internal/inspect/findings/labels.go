package findings

import (
	"cmp"
	"slices"
	"strings"
)

// This file has the words for checks, their results and kinds of findings. The report and the web UI share them.

var questionLabels = map[Question]string{Accounted: "Accounting", Succeeds: "Processing", KeepsUp: "Backlog"}

// Label returns the name of the check for a person.
func (q Question) Label() string { return questionLabels[q] }

// Label returns the name of the kind for a person, as in "LOCK TOO SHORT".
func (k Kind) Label() string { return strings.ToUpper(strings.ReplaceAll(string(k), "_", " ")) }

// The two labels of the result NotChecked.
const (
	LabelNotChecked   = "Not checked"  // there was nothing to go by
	LabelInconclusive = "Inconclusive" // evidence was read, and does not decide
)

// CheckLabel is ResultLabel for the worst result of some topics. It tells an inconclusive check from one without
// evidence.
func CheckLabel(q Question, topics []Topic, ongoing []Kind) string {
	result := WorstCheckResults(topics)[q]
	isInconclusive := func(t Topic) bool { return t.Checks[q] == NotChecked && t.HasEvidence[q] }
	if result == NotChecked && slices.ContainsFunc(topics, isInconclusive) {
		return LabelInconclusive
	}
	return ResultLabel(q, result, ongoing)
}

// ResultLabel returns the result of a check for a person. ongoing has the kinds of the findings that fail the check and
// may go on. A problem that has ended is no plain "Problem", and neither is a limit. But what was lost stays so.
func ResultLabel(q Question, result CheckResult, ongoing []Kind) string {
	hasOnly := func(kind Kind) bool { return !slices.ContainsFunc(ongoing, func(k Kind) bool { return k != kind }) }
	switch {
	case result == OK:
		return "OK"
	case result != Found:
		return LabelNotChecked
	case q == Accounted:
		return "Problem"
	case len(ongoing) == 0:
		return "Problem (ended)"
	case hasOnly(Repeated):
		return "Possible duplicates"
	case hasOnly(Limited):
		return "Paused or limited"
	}
	return "Problem"
}

// OngoingKinds returns, for each check, the kinds of a group's findings that fail it and may go on. An empty topic
// means all topics.
func (r *Report) OngoingKinds(group, topic string) map[Question][]Kind {
	kinds := map[Question][]Kind{}
	for i := range r.Findings {
		f := &r.Findings[i]
		if !f.MayBeOngoing() || !f.concernsTopic(group, cmp.Or(topic, f.Topic)) {
			continue
		}
		for _, q := range f.Questions() {
			if !slices.Contains(kinds[q], f.Kind) {
				kinds[q] = append(kinds[q], f.Kind)
			}
		}
	}
	return kinds
}

// MayBeOngoing reports whether no end of the finding is known.
func (f *Finding) MayBeOngoing() bool { return f.Ongoing || f.EndUnknown }
