package rules

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	// SlowStartDuration is how long slow start follows a rule for fetches.
	SlowStartDuration = time.Hour
	// EndedSuffix turns the name of a rules file into the name of its record of ended rules. Commands keep the pauses
	// and limits that they remove there, for proxies that start later. It has the format of a rules file, but its rules
	// are never enforced.
	EndedSuffix = ".ended"
	// MaxEnded is how many rules that record can have.
	MaxEnded = maxRules
)

// EndedPath returns the path of the record of ended rules. A proxy and a command may reach the rules file by different
// links.
func EndedPath(rulesFile string) string {
	if target, err := filepath.EvalSymlinks(rulesFile); err == nil {
		return target + EndedSuffix
	}
	return rulesFile + EndedSuffix
}

// HoldsBacklog reports whether a rule can keep a backlog from its members, which its end would let through at once.
func (r *Rule) HoldsBacklog() bool { return !r.DryRun && r.LimitsFetches() }

// IsRecentEnd reports whether slow start still follows a rule that has ended at some time. That time may lie ahead,
// because it comes from the clock of another machine.
func IsRecentEnd(ended time.Time) bool { return time.Since(ended) < SlowStartDuration }

// readEndedRulesFile returns the zero value if there is no record of ended rules.
func readEndedRulesFile(rulesFile string) fileSnapshot {
	path := EndedPath(rulesFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return fileSnapshot{}
	}
	return readSnapshot(path)
}

// parseEndedRules returns no rules for a broken record, because that must not keep the rules file from taking effect.
func (p *Policy) parseEndedRules(file fileSnapshot) []Rule {
	if file == (fileSnapshot{}) {
		return nil
	}
	record, _, err := file.parseRules(nil)
	if err != nil {
		p.options.Log.Warn().Err(err).
			Msg("the record of ended rules cannot be used, so slow start follows only the rules that this proxy has seen: " +
				"give it the owner and mode of the rules file, or delete it")
		return nil
	}
	return record.Rules
}

// collectEndedFetchRules gives a prepared set the pauses and limits that have left the rules file. old is nil at the
// start.
func (p *Policy) collectEndedFetchRules(set, old *Set, recorded []Rule) {
	if old == nil {
		old = new(Set)
	}

	ended := slices.Clone(old.ended) // they outlast the record, which a deployment tool may delete
	record := &Set{Rules: recorded}
	p.prepareSet(record)

	newlyRecorded := map[string]bool{}
	for _, r := range record.fetchRules {
		if IsRecentEnd(r.limit.Until) && !hasLimit(ended, r.limit) {
			ended = append(ended, r)
			newlyRecorded[r.Name] = true
		}
	}

	now := time.Now().UTC()
	for _, r := range old.fetchRules {
		if newlyRecorded[r.Name] || hasLimit(set.fetchRules, r.limit) || set.replacesBatchLimit(&r) {
			continue
		}
		if !r.Expired() {
			r.limit.Until = now
		}
		ended = append(ended, r)
	}

	ended = slices.DeleteFunc(ended, func(r fetchRule) bool { return r.limit.DryRun || !IsRecentEnd(r.limit.Until) })
	set.ended = ended[max(0, len(ended)-2*MaxEnded):]
	set.lastRecordedEnd = LastEnd(recorded)
}

// LastEnd returns the latest until of some rules, or the zero time.
func LastEnd(rules []Rule) (last time.Time) {
	for i := range rules {
		if until := rules[i].Until.UTC(); until.After(last) {
			last = until
		}
	}
	return last
}

// replacesBatchLimit reports whether the set has a new version of a batch size limit. That is no end: slow start would
// override the user's choice.
func (s *Set) replacesBatchLimit(old *fetchRule) bool {
	if old.limit.KeepsWaiting() {
		return false
	}
	return slices.ContainsFunc(s.fetchRules, func(r fetchRule) bool { return r.Name == old.Name && !r.limit.DryRun })
}

func hasLimit(rules []fetchRule, l fetchlimit.Limit) bool {
	return slices.ContainsFunc(rules, func(r fetchRule) bool { return r.limit == l })
}

// slowStartAfterLastEndedRule returns what follows from the matching rule that has ended last, or the zero value.
func (s *Set) slowStartAfterLastEndedRule(matches func(*fetchRule) bool) (latest fetchlimit.Limit) {
	consider := func(r *fetchRule) {
		if !IsRecentEnd(r.limit.Until) || !matches(r) {
			return
		}
		if limit := r.limit.SlowStart(r.limit.Until); limit.Supersedes(&latest) {
			latest = limit
		}
	}

	for i := range s.ended {
		consider(&s.ended[i])
	}

	for i := range s.fetchRules {
		if r := &s.fetchRules[i]; !r.limit.DryRun && r.Expired() {
			consider(r)
		}
	}
	return latest
}

// SlowStart implements fetchlimit.Rules.
func (p *Policy) SlowStart(request *policy.Request) fetchlimit.Limit {
	return p.set.Load().slowStartAfterLastEndedRule(func(r *fetchRule) bool { return r.MatchesMember(request) })
}

// SlowStartOf returns the slow start of any members of a group, or nil.
func (p *Policy) SlowStartOf(group string) *proxystatus.SlowStart {
	limit := p.set.Load().slowStartAfterLastEndedRule(func(r *fetchRule) bool {
		exemptsOnlySome := r.limit.NoEase && !r.limit.AllMembers && !r.limit.AnyMember
		return pattern.MatchesAny(r.Match.Group, group) && !exemptsOnlySome
	})
	if !limit.FitLock {
		return nil
	}
	return &proxystatus.SlowStart{Rule: limit.Rule, Until: limit.Ended.Add(SlowStartDuration).Truncate(time.Second)}
}
