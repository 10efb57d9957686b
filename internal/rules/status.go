package rules

import (
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/pattern"
)

// Status names the rules that are in force on this proxy now.
func (p *Policy) Status() proxystatus.RuleSet {
	set := p.set.Load()
	status := proxystatus.RuleSet{Policy: p.name, SHA256: set.SHA256, Stale: p.broken.Load(), InForce: []proxystatus.Rule{}}
	for i := range set.Rules {
		r := &set.Rules[i]
		if pattern.FitsAny(r.Match.Proxy, p.options.Instance) && !r.expired() {
			status.InForce = append(status.InForce, proxystatus.Rule{Name: r.Name, DryRun: p.IsDry(r)})
		}
	}
	return status
}
