package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

func (r *Rule) describeFaultAndTargets() string {
	m := &r.Match
	words := []string{match.JoinValues(m.apisOrDefault(), " and ")}
	if m.Acknowledgements == acksPresent {
		words[0] += " with acknowledgements"
	}
	share := m.apisOrDefault()[0].isShareAPI()
	if share && m.Group == nil {
		words = append(words, "every group")
	}
	words = append(words, m.toSelector().DescribeConditions()...)

	fault := cmp.Or(r.Do.Error.name, r.Do.TopLevelError.name, r.Do.FetchError.name,
		strings.Join(r.Do.faultKeys(), ""), "delay")
	if r.Phase == OnResponse {
		fault += " after the broker has applied the request"
	}
	return fault + " for " + strings.Join(words, ", ")
}

// ineffectiveRuleWarnings returns a warning for each rule that can inject no fault.
func (s *Scenario) ineffectiveRuleWarnings(proxy Protect) (warnings []string) {
	for i := range s.Rules {
		r := &s.Rules[i]
		if slices.Equal(r.Match.API, []API{ShareGroupHeartbeat}) && r.Match.Topic != nil { // from Narrow
			warnings = append(warnings,
				fmt.Sprintf("the rule %s can inject no fault, because a heartbeat has no topic", r.Name))
			continue
		}

		for _, kind := range []struct {
			name               string
			targets, protected []pattern.Pattern
		}{
			{"group", r.Match.Group, slices.Concat(proxy.Groups, s.Protect.Groups)},
			{"topic", r.Match.Topic, slices.Concat(proxy.Topics, s.Protect.Topics)},
			{"principal", r.Match.Principal, slices.Concat(proxy.Principals, s.Protect.Principals)},
		} {
			targets := kind.targets
			if targets == nil {
				targets = []pattern.Pattern{pattern.All}
			}

			isUnprotected := func(target pattern.Pattern) bool {
				return !slices.ContainsFunc(kind.protected, func(p pattern.Pattern) bool {
					return p.Match(string(target))
				})
			}
			if !slices.ContainsFunc(targets, isUnprotected) {
				warnings = append(warnings,
					fmt.Sprintf("the rule %s can inject no fault, because the %s %s is protected",
						r.Name, kind.name, match.JoinValues(targets, " and ")))
				break
			}
		}
	}

	return warnings
}

// emptyFetchWarnings returns a warning for each rule whose only fault is likely to go to the first, empty fetch.
func (s *Scenario) emptyFetchWarnings(limits Limits) (warnings []string) {
	for i := range s.Rules {
		r := &s.Rules[i]
		anyRequest := r.Match.API == nil && r.Match.Acknowledgements != acksPresent &&
			r.Match.Acknowledgements != acksAbsent && !r.Match.hasRecordConditions()
		needsAcks := r.Do.Error.name != "" || r.Do.Hold != 0
		injectsOnce := limits.Times == 1 || r.When.Once
		if anyRequest && !needsAcks && injectsOnce {
			warnings = append(warnings,
				fmt.Sprintf("the rule %s may use its one fault on an empty fetch (add match: {acknowledgements: some})",
					r.Name))
		}
	}

	return warnings
}
