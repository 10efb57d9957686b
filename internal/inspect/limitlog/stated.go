package limitlog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
)

// A proxy reports a limit only when that meets a request, and a busy member sends none. Its status says which rules it has.

// maxStated bounds the rules that are kept, over all runs.
const maxStated = 1 << 16

type ruleName struct{ policy, rule string }

// statedRule is what the statuses of one run say about a rule.
type statedRule struct {
	first, last int64 // the first and the last status that list the rule
	dryRun      bool
	note        string
}

// statedRules is what the statuses of one run say.
type statedRules struct {
	latest int64
	rules  map[ruleName]statedRule
}

// AddStatus takes a status of a run, with its time.
func (rs *Reports) AddStatus(stream string, at int64, status *proxystatus.Status) {
	if rs.stated == nil {
		rs.stated = map[string]*statedRules{}
	}
	run := rs.stated[stream]
	if run == nil {
		if len(status.Rules) == 0 || len(rs.stated) >= maxStated {
			return
		}
		run = &statedRules{rules: map[ruleName]statedRule{}}
		rs.stated[strings.Clone(stream)] = run
	}
	run.latest = max(run.latest, at)
	for _, set := range status.Rules {
		for _, r := range set.InForce {
			name := ruleName{set.Policy, r.Name}
			known, isKnown := run.rules[name]
			if !isKnown && rs.statedRules >= maxStated {
				continue
			}
			if !isKnown {
				rs.statedRules++
			}
			known.first = min(cmp.Or(known.first, at), at)
			if at >= known.last {
				known.last = at
				known.dryRun = r.DryRun
				known.note = r.Note
			}
			run.rules[name] = known
		}
	}
}

// forgetStated drops the rules that runs have lost before a time, and the runs that have ended by then.
func (rs *Reports) forgetStated(before int64, hasEnded func(stream string) bool) {
	rs.statedRules = 0
	for stream, run := range rs.stated {
		maps.DeleteFunc(run.rules, func(_ ruleName, r statedRule) bool { return r.last < run.latest && run.latest < before })
		if run.latest < before && hasEnded(stream) {
			delete(rs.stated, stream)
		} else {
			rs.statedRules += len(run.rules)
		}
	}
}

// statedBy returns the proxies that have had the rule of a limit active: now, or else at some time during it.
func (rs *Reports) statedBy(l *Limit, all []*Limit, f Fleet) map[string]bool {
	proxies := map[string]bool{}
	for stream, run := range rs.stated {
		r, has := run.rules[ruleName{l.Policy, l.Rule}]
		stays := r.last == run.latest
		hasRuleNow := func() bool { return stays && !f.HasEnded(stream) }
		hadRuleDuringLimit := r.first <= l.To && (stays || r.last >= l.From-clockSkew.Microseconds())
		switch {
		case !has, r.dryRun != l.DryRun:
		case l.State == InForce && hasRuleNow(), l.State != InForce && hadRuleDuringLimit:
			proxies[coverage.ProxyOf(stream)] = true
		}
	}
	for _, other := range all { // a proxy that lags can have an earlier rule under the same name
		isVariant := other != l && other.Group == l.Group && other.Policy == l.Policy && other.Rule == l.Rule && other.Reason == l.Reason
		if isVariant && other.State == InForce && other.Pause != l.Pause {
			for _, p := range other.CurrentParts() {
				delete(proxies, p.Proxy)
			}
		}
	}
	return proxies
}

// NoteOf returns the latest note of a rule that a run had stated by a time, or "".
func (rs *Reports) NoteOf(policy, rule string, by int64) (note string) {
	var latest int64
	for _, stream := range slices.Sorted(maps.Keys(rs.stated)) {
		if r := rs.stated[stream].rules[ruleName{policy, rule}]; r.last > latest && r.first <= by+clockSkew.Microseconds() {
			latest = r.last
			note = r.note
		}
	}
	return note
}
