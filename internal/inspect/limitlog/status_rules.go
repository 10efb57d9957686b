package limitlog

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// A proxy reports a limit only when that meets a request, and a busy member sends none. Its status says which rules it
// has.

// maxStatusRules bounds the rules that are kept, over all runs.
const maxStatusRules = 1 << 16

type ruleName struct{ policy, rule string }

// statusRule is what the statuses of one run say about a rule.
type statusRule struct {
	first, last micros.Time // the first and the last status that list the rule
	dryRun      bool
	note        string // in the last of these statuses
	notes       noteHistory
}

// statusRules is what the statuses of one run say.
type statusRules struct {
	latest micros.Time
	rules  map[ruleName]statusRule
}

// AddStatus takes a status of a run, with its time.
func (rs *Reports) AddStatus(stream string, at micros.Time, status *proxystatus.Status) {
	if rs.statusByStream == nil {
		rs.statusByStream = map[string]*statusRules{}
	}

	run := rs.statusByStream[stream]
	if run == nil {
		if len(status.Rules) == 0 || len(rs.statusByStream) >= maxStatusRules {
			return
		}
		run = &statusRules{rules: map[ruleName]statusRule{}}
		rs.statusByStream[strings.Clone(stream)] = run
	}

	run.latest = max(run.latest, at)
	states := map[ruleName]ruleState{}
	for _, set := range status.Rules {
		for _, r := range set.InForce {
			name := ruleName{policy: set.Policy, rule: r.Name}
			known, isKnown := run.rules[name]
			if !isKnown && rs.statusRuleCount >= maxStatusRules {
				continue
			}
			if !isKnown {
				rs.statusRuleCount++
			}

			known.first = min(cmp.Or(known.first, at), at)
			if at >= known.last {
				known.last = at
				known.dryRun = r.DryRun
				known.note = r.Note
			}
			run.rules[name] = known
			states[name] = ruleState{isListed: true, note: r.Note}
		}
	}

	for name, known := range run.rules {
		known.notes = known.notes.with(noteEntry{at: at, ruleState: states[name]})
		run.rules[name] = known
	}
}

// evictStatusRulesBefore drops the rules that runs have lost before a time, and the runs that have ended by then.
func (rs *Reports) evictStatusRulesBefore(before micros.Time, hasEnded func(stream string) bool) {
	rs.statusRuleCount = 0
	for stream, run := range rs.statusByStream {
		maps.DeleteFunc(run.rules, func(_ ruleName, r statusRule) bool {
			return r.last < run.latest && run.latest < before
		})
		if run.latest < before && hasEnded(stream) {
			delete(rs.statusByStream, stream)
		} else {
			rs.statusRuleCount += len(run.rules)
		}
	}
}

// proxiesWithRuleInStatus returns the proxies that have had the rule of a limit active: now, or else at some time
// during it.
func (rs *Reports) proxiesWithRuleInStatus(l *Limit, all []*Limit, f Fleet) map[string]bool {
	proxies := map[string]bool{}
	for stream, run := range rs.statusByStream {
		r, has := run.rules[ruleName{policy: l.Policy, rule: l.Rule}]
		stillListed := r.last == run.latest
		hasRuleNow := func() bool { return stillListed && !f.HasEnded(stream) }
		hadRuleDuringLimit := r.first <= l.To && (stillListed || r.last >= l.From.Add(-micros.FromDuration(clockSkew)))
		switch {
		case !has, r.dryRun != l.DryRun:
		case l.State == Active && hasRuleNow(), l.State != Active && hadRuleDuringLimit:
			proxies[coverage.ProxyOf(stream)] = true
		}
	}

	for _, other := range all { // a proxy that lags can have an earlier rule under the same name
		isVariant := other != l && other.Group == l.Group && other.Policy == l.Policy && other.Rule == l.Rule &&
			other.Reason == l.Reason
		if isVariant && other.State == Active && other.Pause != l.Pause {
			for _, p := range other.CurrentParts() {
				delete(proxies, p.Proxy)
			}
		}
	}
	return proxies
}

// RuleNote returns the latest note of a rule that a run had stated by a time, or "".
func (rs *Reports) RuleNote(policy, rule string, by micros.Time) (note string) {
	var latest micros.Time
	for _, stream := range slices.Sorted(maps.Keys(rs.statusByStream)) {
		if r := rs.statusByStream[stream].rules[ruleName{policy: policy, rule: rule}]; r.last > latest &&
			r.first <= by.Add(micros.FromDuration(clockSkew)) {
			latest = r.last
			note = r.note
		}
	}
	return note
}
