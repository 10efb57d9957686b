package rules

import (
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config/ruleedit"
	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
)

// change is what a command does to a document.
type change struct {
	add         []*ruleedit.Entry // each replaces a rule with its name
	remove      []*rules.Rule
	resumes     *ruleedit.Pause // it should no longer be paused, whether or not there is a rule to remove
	noSlowStart *rules.Rule     // for the record of ended rules, where it ends slow start
}

// applyAndDropExpiredPauses also removes the pauses that have expired.
func (c *change) applyAndDropExpiredPauses(before *ruleedit.Document) (d *ruleedit.Document, err error) {
	d = before
	for i := range before.Rules {
		r := &before.Rules[i]
		_, isPause := ruleedit.PauseFromRule(r)
		isReplaced := slices.ContainsFunc(c.add, func(e *ruleedit.Entry) bool { return e.Name == r.Name })
		if isReplaced || (!c.removesRule(r.Name) && !(isPause && r.Expired())) {
			continue
		}
		if d, err = d.Without(r.Name); err != nil {
			return nil, err
		}
	}

	for _, e := range c.add {
		switch {
		case d.Has(e):
		case d.Rule(e.Name) != nil:
			d, err = d.Replace(e)
		default:
			d, err = d.With(e)
		}
		if err != nil {
			return nil, err
		}
	}

	return d, nil
}

func (c *change) removesRule(name string) bool {
	return slices.ContainsFunc(c.remove, func(r *rules.Rule) bool { return r.Name == name })
}

// isAppliedIn reports whether a later version of the file still has the change.
func (c *change) isAppliedIn(d *ruleedit.Document) bool {
	isMissing := func(e *ruleedit.Entry) bool { return !d.Has(e) }
	isBack := func(r *rules.Rule) bool { return d.Rule(r.Name) != nil }
	return !slices.ContainsFunc(c.add, isMissing) && !slices.ContainsFunc(c.remove, isBack)
}

func (c *change) addedRules() (all []*rules.Rule) {
	for _, e := range c.add {
		all = append(all, &e.Rule)
	}
	return all
}

// affectsGroup reports whether the change can make a difference to a group.
func (c *change) affectsGroup(group string) bool {
	matches := func(r *rules.Rule) bool { return pattern.MatchesAny(r.Match.Group, group) }
	return (c.resumes != nil && c.resumes.Group == group) ||
		slices.ContainsFunc(append(c.addedRules(), c.remove...), matches)
}

// affectsProxy reports whether the change can make a difference on a proxy.
func (c *change) affectsProxy(proxy string) bool {
	changed := append(c.addedRules(), c.remove...)
	return len(changed) == 0 || slices.ContainsFunc(changed, func(r *rules.Rule) bool {
		return pattern.MatchesAny(r.Match.Proxy, proxy)
	})
}

func (c *change) hasExpired() bool {
	return len(c.add) > 0 && !slices.ContainsFunc(c.addedRules(), func(r *rules.Rule) bool { return !r.Expired() })
}

// anyRulePauses reports whether one of some rules pauses members of a group on a proxy.
func anyRulePauses(all []*rules.Rule, group, proxy string) bool {
	return slices.ContainsFunc(all, func(r *rules.Rule) bool {
		return r.Do.Pause && !r.DryRun && pattern.MatchesAny(r.Match.Group, group) &&
			pattern.MatchesAny(r.Match.Proxy, proxy)
	})
}
