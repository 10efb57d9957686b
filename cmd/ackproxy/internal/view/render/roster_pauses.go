package render

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file writes the column "paused".

// metPauses has, by rule, the groups in which some proxy has paused a member.
type metPauses map[string][]string

func findMetPauses(r *roster.Roster) metPauses {
	met := metPauses{}
	for _, p := range r.Proxies {
		if p.Status == nil {
			continue
		}
		for _, pause := range p.Status.Paused {
			met[pause.Rule] = append(met[pause.Rule], pause.Group)
		}
	}
	return met
}

// describeUnmet names the groups that a proxy's rules pause, although no proxy has met a member. A group that has
// members appears only in the rows of their proxies, because all sidecars share one rules file.
func (met metPauses) describeUnmet(s *proxystatus.Status, now time.Time) (names []string) {
	for _, set := range s.Rules {
		for _, rule := range set.InForce {
			for _, group := range rule.PausedGroups() {
				if !slices.ContainsFunc(met[rule.Name], pattern.Pattern(group).Match) {
					cause := "rule " + term.Visible(rule.Name) + ", no member seen" + describePauseEnd(s, rule.Name, now)
					names = append(names, term.Visible(group)+" ("+cause+")")
				}
			}
		}
	}
	return names
}

// describePauseEnd continues the cause of a pause whose rule expires, or returns "".
func describePauseEnd(s *proxystatus.Status, ruleName string, now time.Time) string {
	for _, set := range s.Rules {
		for _, rule := range set.InForce {
			if rule.Name == ruleName && rule.Until.After(now) {
				return ", for another " + formatRoughAge(rule.Until.Sub(now))
			}
		}
	}
	return ""
}

func pausesText(s *proxystatus.Status, now time.Time, unmet ...string) string {
	var names []string
	for _, p := range s.Paused {
		cause := "policy " + term.Visible(p.Policy)
		if p.Rule != "" {
			cause = "rule " + term.Visible(p.Rule)
		}
		if p.Reason == event.ReasonHoldsRecords || p.Reason == event.ReasonNotRejoined {
			cause = underscoresToSpaces(p.Reason) + " after " + cause
		}
		if !p.AllMembers {
			cause += ", some members"
		}
		if p.Reason == event.ReasonRule {
			cause += describePauseEnd(s, p.Rule, now)
		}
		names = append(names, term.Visible(p.Group)+" ("+cause+")")
	}

	return abbreviateNames(append(names, unmet...), s.PausedOmitted)
}
