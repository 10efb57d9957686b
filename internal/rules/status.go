package rules

import (
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// Status names the rules that are active on this proxy now.
func (p *Policy) Status() proxystatus.RuleSet {
	set := p.set.Load()
	status := proxystatus.RuleSet{
		Policy:  p.name,
		SHA256:  set.SHA256,
		Stale:   p.fileBroken.Load(),
		InForce: []proxystatus.Rule{},
	}

	status.LastRecordedEnd = set.lastRecordedEnd
	for i := range set.Rules {
		r := &set.Rules[i]
		if pattern.MatchesAny(r.Match.Proxy, p.options.Instance) && !r.Expired() {
			status.InForce = append(status.InForce, p.ruleStatus(r))
		}
	}
	return status
}

func (p *Policy) ruleStatus(r *Rule) proxystatus.Rule {
	status := proxystatus.Rule{Name: r.Name, DryRun: p.IsDry(r), Note: r.Note}
	for _, group := range r.Match.Group {
		status.Groups = append(status.Groups, string(group))
	}
	if r.Do.Pause && !r.SparesSomeMembers() && !status.DryRun {
		status.PausesGroups = true
		status.Until = r.Until.UTC()
	}
	return status
}

// File returns the absolute path of the rules file, or "" if they are in the configuration.
func (p *Policy) File() string {
	if file := p.set.Load().File; file != "" {
		return absPathOrOriginal(file)
	}
	return ""
}

// LimitsOn appends what the active rules do to all members of a group that use this proxy.
func (p *Policy) LimitsOn(to []proxystatus.Limit, group string) []proxystatus.Limit {
	for _, r := range p.set.Load().fetchRules {
		switch l := &r.limit; {
		case !l.AllMembers && !l.AnyMember, r.Expired(), !pattern.MatchesAny(r.Match.Group, group):
		case l.IsRate():
			to = append(to, proxystatus.Rate)
		case l.IsPause() && matchesEverything(r.Match.Proxy):
			to = append(to, proxystatus.Paused)
		case l.IsPause():
			to = append(to, proxystatus.MemberRemoval)
		}
	}

	return to
}
