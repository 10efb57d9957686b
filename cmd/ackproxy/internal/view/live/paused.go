package live

import (
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// pauseRules has the rules that pause whole groups, by proxy. The audit log reports a pause only while it meets
// fetches, so only these tell that a group without consumers is paused.
type pauseRules map[*roster.Proxy][]*proxystatus.Rule

func findPauseRules(all *roster.Roster, now time.Time) pauseRules {
	found := pauseRules{}
	for i := range all.Proxies {
		p := &all.Proxies[i]
		if p.Status == nil || p.State == roster.Stopped {
			continue
		}
		for _, set := range p.Status.Rules {
			for j := range set.InForce {
				if r := &set.InForce[j]; r.PausesGroups && (r.Until.IsZero() || r.Until.After(now)) {
					found[p] = append(found[p], r)
				}
			}
		}
	}
	return found
}

// namedGroups returns the groups that a rule names without a wildcard, and that rule.
func (rules pauseRules) namedGroups() map[string]*proxystatus.Rule {
	named := map[string]*proxystatus.Rule{}
	for _, ofProxy := range rules {
		for _, r := range ofProxy {
			for _, group := range r.Groups {
				if group != "" && !strings.ContainsAny(group, `*?\`) {
					named[group] = lastToEnd(named[group], r)
				}
			}
		}
	}
	return named
}

// pauseOf returns the rule that pauses a group on all of its proxies, or nil. named is the result of namedGroups. It
// decides if no proxy is known to serve the group, because a wildcard also matches groups that use no proxy.
func (rules pauseRules) pauseOf(
	group string,
	named map[string]*proxystatus.Rule,
	all *roster.Roster,
	report *findings.Report,
) (pause *proxystatus.Rule) {
	if len(rules) == 0 {
		return nil
	}

	serving, _ := splitProxiesByKnownStatus(all, report, group)
	if len(serving) == 0 {
		return named[group]
	}

	for _, p := range serving {
		matching := slices.DeleteFunc(slices.Clone(rules[p]), func(r *proxystatus.Rule) bool {
			return !pattern.MatchesAny(groupPatterns(r), group)
		})
		if len(matching) == 0 {
			return nil
		}
		for _, r := range matching {
			pause = lastToEnd(pause, r)
		}
	}
	return pause
}

// lastToEnd returns the rule that lasts longer. a may be nil.
func lastToEnd(a, b *proxystatus.Rule) *proxystatus.Rule {
	if a == nil || b.Until.IsZero() || (!a.Until.IsZero() && b.Until.After(a.Until)) {
		return b
	}
	return a
}

// describePause says in a few words that a group is paused, and until when.
func describePause(r *proxystatus.Rule, now time.Time) string {
	until := r.Until.Local()
	switch {
	case r.Until.IsZero():
		return "paused until resumed"
	case until.Format(time.DateOnly) == now.Local().Format(time.DateOnly):
		return "paused until " + until.Format(time.TimeOnly)
	}
	return "paused until " + until.Format(time.DateTime)
}
