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
