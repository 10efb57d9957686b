package rules

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/rules/match"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

// Letters says what the policy dlq of a proxy does. The zero value says that there is none.
type Letters struct {
	OnReject bool
	// ToInfer says what dlq needs to write dead letters for records whose last delivery ends without an acknowledgement. It is
	// empty if dlq can.
	ToInfer string
}

// WarnOfLosses adds a warning for each rule that can lose records, for want of their dead letters.
func WarnOfLosses(rules []Rule, letters Letters, m *settings.Mistakes) {
	for i := range rules {
		r, key := &rules[i], keyOf(i)+".do.change"
		switch {
		case r.DryRun || r.Expired():
		case r.Do.Change == "reject" && !letters.OnReject:
			m.Warn(key, "the records that the rule "+r.Name+" rejects are lost: the broker archives them, and no dlq policy writes their dead letters",
				"add dlq for Rejects; if the proxy has it already, check with its configuration: -c FILE")
		case r.retries() && letters.OnReject && letters.ToInfer != "":
			m.Warn(key, "a record that the rule "+r.Name+" retries is lost without a dead letter if its member dies during the last delivery attempt",
				letters.ToInfer)
		}
	}
}

// retries reports whether a rule turns Rejects into Releases.
func (r *Rule) retries() bool {
	return r.Do.Change == "release" && slices.Contains(r.Match.Type, match.Type(policy.Reject))
}

// retriedAfterEnd is for how long the records of a rule that has ended may still be on their way to their last delivery.
const retriedAfterEnd = 10 * time.Minute

// endedRule is a rule that has retried records, and is no longer in the file.
type endedRule struct {
	*Rule
	at time.Time
}

// noteEnded remembers the rules of a set that is replaced.
func (p *Policy) noteEnded(old *Set) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = slices.DeleteFunc(p.ended, func(r endedRule) bool { return time.Since(r.at) > retriedAfterEnd })
	for i := range old.Rules {
		if old.Rules[i].retries() {
			p.ended = append(p.ended, endedRule{&old.Rules[i], time.Now()})
		}
	}
	p.ended = p.ended[max(0, len(p.ended)-maxRules):]
}

// MayHaveRetried is a wiring.RetryCheck. The Rejects may have come from any member, through any proxy, in any delivery. So only
// the keys about the group and the record count.
func (p *Policy) MayHaveRetried(record wiring.RetryRecord) bool {
	all := p.set.Load().Rules
	for i := range all {
		if p.mayHaveRetried(&all[i], record) {
			return true
		}
	}
	p.mu.Lock()
	ended := slices.Clone(p.ended)
	p.mu.Unlock()
	return slices.ContainsFunc(ended, func(r endedRule) bool {
		return time.Since(r.at) <= retriedAfterEnd && p.mayHaveRetried(r.Rule, record)
	})
}

func (p *Policy) mayHaveRetried(r *Rule, record wiring.RetryRecord) bool {
	endedLongAgo := r.Until != nil && time.Since(r.Until.utc) > retriedAfterEnd
	if !r.retries() || p.IsDry(r) || endedLongAgo {
		return false
	}
	s := r.Match.selector()
	if !s.MatchesGroup(record.Group) || !s.MatchesPartition(record.Partition) || !s.MatchesOffsets(record.Offset, record.Offset) {
		return false
	}
	if record.Topic != "" && !s.MatchesTopic(record.Topic, record.TopicID) {
		return false
	}
	if !r.Match.ReadsRecords() {
		return true
	}
	content := record.Read()
	return content == nil || r.Match.matchesRecord(content)
}
