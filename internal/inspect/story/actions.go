package story

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// RuleOf returns the name of the rule behind the ranges of an action, or "".
func RuleOf(a *event.Action) string {
	_, rules := a.Facts()
	if len(rules) == 0 || len(a.Ranges) == 0 {
		return ""
	}
	return rules[0]
}

// chaosPolicy is the name of the policy that injects faults.
const chaosPolicy = "chaos"

// FaultRules returns the names of the chaos rules behind an action.
func FaultRules(a *event.Action) []string {
	if a.Name != chaosPolicy {
		return nil
	}
	_, rules := a.Facts()
	return rules
}

// DelayingRules returns the names of the rules that have delayed a request, other than those that inject faults.
func DelayingRules(a *event.Action) []string {
	if a.Action != "pass" || a.Name == chaosPolicy {
		return nil
	}
	_, rules := a.Facts()
	return rules
}

// EditAt returns the range of an action that has an offset, or nil.
func EditAt(a *event.Action, offset int64) *event.EditRange {
	i := slices.IndexFunc(a.Ranges, func(r event.EditRange) bool {
		return int64(r.First) <= offset && offset <= int64(r.Last)
	})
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
