package story

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// RuleOf returns the name of the rule behind a change or a dry run, or "".
func RuleOf(a *event.Action) string {
	name, isRule := strings.CutPrefix(a.Reason, "rule ")
	if !isRule || len(a.Ranges) == 0 {
		return ""
	}
	return name
}

// DelayingRules returns the names of the rules that have only delayed a request. They are in the notes of a pass, which
// the policy joins with semicolons.
func DelayingRules(a *event.Action) (names []string) {
	const start, end = "; rule ", " delays the request; "
	if a.Action != "pass" {
		return nil
	}
	notes := strings.Split(a.Reason+"; ", end)
	for _, before := range notes[:len(notes)-1] {
		before = "; " + before
		if i := strings.LastIndex(before, start); i >= 0 {
			names = append(names, before[i+len(start):])
		}
	}
	return names
}

// EditAt returns the range of an action that has an offset, or nil.
func EditAt(a *event.Action, offset int64) *event.EditRange {
	i := slices.IndexFunc(a.Ranges, func(r event.EditRange) bool { return int64(r.First) <= offset && offset <= int64(r.Last) })
	if i < 0 {
		return nil
	}
	return &a.Ranges[i]
}

// ChangeAt returns the action that has changed the type of an offset, or nil.
func (e *Event) ChangeAt(offset int64) *event.Action {
	for i := range e.Policy {
		if a := &e.Policy[i]; a.Action == "change" && EditAt(a, offset) != nil {
			return a
		}
	}
	return nil
}
