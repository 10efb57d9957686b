package chaos

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/policy/internal/pattern"
)

// hits says which requests a rule strikes, and with what.
func (r *Rule) hits() string {
	m := &r.Match
	words := []string{list(m.apis(), " and ")}
	add := func(key, values string) {
		if values != "" {
			words = append(words, key+" "+values)
		}
	}
	share := m.apis()[0].share()
	if share && m.Group == nil {
		words = append(words, "every group")
	}
	add("group", list(m.Group, " or "))
	add("topic", list(m.Topic, " or "))
	add("partition", list(m.Partitions, " or "))
	if m.Offsets != nil {
		add("offsets", spanText(m.Offsets.first, m.Offsets.last, math.MaxInt64))
	}
	var types []string
	for _, t := range m.Type {
		types = append(types, [...]string{"gap", "accept", "release", "reject", "renew"}[t])
	}
	add("type", list(types, " or "))
	add("client", list(m.ClientID, " or "))
	add("member", list(m.Member, " or "))
	add("principal", list(m.Principal, " or "))
	add("from", list(m.Source, " or "))
	if m.DeliveryCount != nil {
		add("delivery", spanText(int64(m.DeliveryCount.low), int64(m.DeliveryCount.high), math.MaxInt16))
	}

	fault := cmp.Or(r.Do.Error.name, r.Do.TopLevelError.name, strings.Join(r.Do.faults(), ""), "delay")
	if r.Phase == OnResponse {
		fault += " after the broker has applied the request"
	}
	return fault + " for " + strings.Join(words, ", ")
}

func list[T any](values []T, separator string) string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = fmt.Sprint(v)
	}
	return strings.Join(texts, separator)
}

// spanText writes a range as scenarios do.
func spanText(low, high, most int64) string {
	switch high {
	case low:
		return fmt.Sprint(low)
	case most:
		return fmt.Sprintf("%d..", low)
	}
	return fmt.Sprintf("%d..%d", low, high)
}

// idleRules returns a warning for each rule that can hit nothing.
func (s *Scenario) idleRules(proxy Protect) (warnings []string) {
	for i := range s.Rules {
		r := &s.Rules[i]
		if slices.Equal(r.Match.API, []API{ShareGroupHeartbeat}) && r.Match.Topic != nil { // from Narrow
			warnings = append(warnings, fmt.Sprintf("the rule %s hits nothing, because a heartbeat has no topic", r.Name))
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
			open := func(target pattern.Pattern) bool {
				return !slices.ContainsFunc(kind.protected, func(p pattern.Pattern) bool { return p.Match(string(target)) })
			}
			if !slices.ContainsFunc(targets, open) {
				warnings = append(warnings, fmt.Sprintf("the rule %s hits nothing, because the %s %s is protected", r.Name, kind.name, list(targets, " and ")))
				break
			}
		}
	}
	return warnings
}
