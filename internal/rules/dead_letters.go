package rules

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

// DLQSupport says what the policy dlq of a proxy does. The zero value says that there is none.
type DLQSupport struct {
	OnReject bool
	// ToInfer says what dlq needs to write dead letters for records whose last delivery ends without an
	// acknowledgement. It is empty if dlq can.
	ToInfer string
}

// WarnOfLosses adds a warning for each rule that can lose records, for want of their dead letters.
func WarnOfLosses(rules []Rule, dlq DLQSupport, problems *settings.Mistakes) {
	for i := range rules {
		r, key := &rules[i], ruleKeyPath(i)+".do.change"
		switch {
		case r.DryRun || r.Expired():
		case r.Do.Change == "reject" && !dlq.OnReject:
			problems.Warn(key, "the records that the rule "+r.Name+
				" rejects are lost: the broker archives them, and no dlq policy writes their dead letters",
				"add dlq for Rejects; if the proxy has it already, check with its configuration: -c FILE")
		case r.turnsRejectIntoRelease() && dlq.OnReject && dlq.ToInfer != "":
			problems.Warn(key, "a record that the rule "+r.Name+
				" retries is lost without a dead letter if its member dies during the last delivery attempt",
				dlq.ToInfer)
		}
	}
}

// turnsRejectIntoRelease reports whether a rule turns Rejects into Releases.
func (r *Rule) turnsRejectIntoRelease() bool {
	return r.Do.Change == "release" && slices.Contains(r.Match.Type, match.Type(policy.Reject))
}

// retriedAfterEnd is for how long the records of a rule that has ended may still be on their way to their last
// delivery.
const retriedAfterEnd = 10 * time.Minute

// endedRule is a rule that has retried records, and is no longer in the file.
type endedRule struct {
	*Rule
	endedAt time.Time
}

// rememberEndedRetryRules remembers the rules of a set that is replaced.
func (p *Policy) rememberEndedRetryRules(old *Set) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endedRetryRules = slices.DeleteFunc(p.endedRetryRules, func(r endedRule) bool {
		return time.Since(r.endedAt) > retriedAfterEnd
	})
	for i := range old.Rules {
		if old.Rules[i].turnsRejectIntoRelease() {
			p.endedRetryRules = append(p.endedRetryRules, endedRule{Rule: &old.Rules[i], endedAt: time.Now()})
		}
	}
	p.endedRetryRules = p.endedRetryRules[max(0, len(p.endedRetryRules)-maxRules):]
}

// MayHaveRetried is a wiring.RetryCheck. The Rejects may have come from any member, through any proxy, in any delivery.
// So only the keys about the group and the record count.
func (p *Policy) MayHaveRetried(record wiring.RetryRecord) bool {
	all := p.set.Load().Rules
	for i := range all {
		if p.ruleMayHaveRetried(&all[i], record) {
			return true
		}
	}

	p.mu.Lock()
	ended := slices.Clone(p.endedRetryRules)
	p.mu.Unlock()

	return slices.ContainsFunc(ended, func(r endedRule) bool {
		return time.Since(r.endedAt) <= retriedAfterEnd && p.ruleMayHaveRetried(r.Rule, record)
	})
}

func (p *Policy) ruleMayHaveRetried(r *Rule, record wiring.RetryRecord) bool {
	endedLongAgo := r.Until != nil && time.Since(r.Until.utc) > retriedAfterEnd
	if !r.turnsRejectIntoRelease() || p.IsDry(r) || endedLongAgo {
		return false
	}

	s := p.newSelector(&r.Match)
	if !s.MatchesGroup(record.Group) || !s.MatchesPartition(record.Partition) ||
		!s.MatchesOffsets(record.Offset, record.Offset) {
		return false
	}
	if record.Topic != "" && !s.matchesTopicOrSource([]byte(record.Group), record.Topic, record.TopicID) {
		return false
	}
	if !r.Match.ReadsRecords() {
		return true
	}

	content := record.Read()
	return content == nil || r.Match.matchesRecord(content)
}
