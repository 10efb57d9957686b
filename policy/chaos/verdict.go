package chaos

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// faultBuilder builds the verdict for one request.
type faultBuilder struct {
	policy           *Policy
	request          *policy.Request
	sinceArmed       time.Duration
	verdict          policy.Verdict
	failedPartitions map[policy.PartitionID]bool
	requestFailed    bool // no other rule can have an effect
}

func (b *faultBuilder) isClientProtected() bool {
	return b.isGroupProtected(string(b.request.GroupID)) || slices.ContainsFunc(b.policy.protect, func(p Protect) bool {
		// as brokers call it
		return p.Principals != nil &&
			pattern.MatchesAny(p.Principals, cmp.Or(b.request.Principal.Name, "User:ANONYMOUS"))
	})
}

func (b *faultBuilder) isGroupProtected(name string) bool {
	return slices.ContainsFunc(b.policy.protect, func(p Protect) bool {
		return p.Groups != nil && pattern.MatchesAny(p.Groups, name)
	})
}

// isTopicProtected reports whether a topic is protected. A topic with an unknown name counts as protected, because it
// may be any topic.
func (b *faultBuilder) isTopicProtected(name string) bool {
	for i := range b.policy.protect {
		if topics := b.policy.protect[i].Topics; topics != nil && (name == "" || pattern.MatchesAny(topics, name)) {
			return true
		}
	}
	return false
}

// failMatchingAcks makes the acknowledgements for the matching partitions fail. Other partitions are not affected.
func (b *faultBuilder) failMatchingAcks(rule *armedRule) {
	for i := range b.request.Partitions {
		p := &b.request.Partitions[i]
		at := policy.PartitionID{Topic: p.TopicID, Index: p.Index}
		missed := rule.recordMissIf(missOtherTarget, !rule.Match.matchesPartition(p)) ||
			rule.recordMissIf(missEarlierRule, b.requestFailed || b.failedPartitions[at]) ||
			rule.recordMissIf(missProtected, b.isTopicProtected(p.Topic)) ||
			rule.recordMissIf(missDeliveryCount, !allDeliveryCountsMatch(&rule.Match, p))
		if missed {
			continue
		}

		matchKey := stablePartitionKey(b.request, p)
		if !rule.decideInjection(matchKey, b.sinceArmed, &b.policy.limits) {
			continue
		}
		if b.failedPartitions == nil {
			b.failedPartitions = map[policy.PartitionID]bool{}
		}

		b.failedPartitions[at] = true
		if rule.Phase == OnRequest {
			b.verdict.Edits = append(b.verdict.Edits, policy.Edit{
				TopicID:   p.TopicID,
				Partition: p.Index,
				Last:      math.MaxInt64,
				Action:    policy.Withhold,
				ErrorCode: rule.Do.Error.code,
				Rule:      rule.Name,
				Reason:    rule.auditReason(),
			})
		} else {
			b.verdict.Replies = append(b.verdict.Replies, policy.ReplyEdit{
				TopicID:   p.TopicID,
				Partition: p.Index,
				ErrorCode: rule.Do.Error.code,
				Message:   rule.clientErrorMessage(),
			})
		}

		b.recordFault(rule, "error")
		b.injectDelay(rule, matchKey)
	}
}

// allDeliveryCountsMatch reports whether all acknowledged records of a partition have a delivery count that the rule
// matches. It returns false if no delivery is known, because then the acknowledgement is only the client's claim.
func allDeliveryCountsMatch(m *Match, p *policy.Partition) bool {
	for i := range p.Acquired {
		if !m.matchesDeliveryCount(p.Acquired[i].DeliveryCount) {
			return false
		}
	}
	return len(p.Acquired) > 0
}

// applyRuleToShareRequest applies a rule that affects the whole request.
func (b *faultBuilder) applyRuleToShareRequest(rule *armedRule) {
	r, matches := b.request, !rule.Match.hasRecordConditions()
	matchKey := string(r.GroupID) + "\x00" + r.Carrier.String() + "\x00" + rule.keyFromMatchNumber()
	for i := range r.Partitions {
		p := &r.Partitions[i]
		if rule.recordMissIf(missProtected, b.isTopicProtected(p.Topic)) {
			return
		}
		if rule.Match.matchesPartition(p) && len(p.Ranges) > 0 {
			matches, matchKey = true, stablePartitionKey(r, p)
		}
	}

	losesLocks := len(rule.Do.faultKeys()) > 0
	missed := rule.recordMissIf(missOtherTarget, !matches) ||
		rule.recordMissIf(missEarlierRule, b.requestFailed) ||
		rule.recordMissIf(missHoldsOtherRecords, losesLocks && !b.mayRedeliverHeldRecords(rule)) ||
		rule.recordMissIf(missNoLock, rule.Do.Hold > 0 && b.timeUntilLocksExpire() == 0)
	if missed || !rule.decideInjection(matchKey, b.sinceArmed, &b.policy.limits) {
		return
	}

	b.injectConnectionFault(rule, matchKey)
	if rule.Do.TopLevelError.name != "" {
		b.injectTopLevelError(rule)
	}
}

// injectConnectionFault records a fault of the whole request, and closes or delays the connection as the rule says.
func (b *faultBuilder) injectConnectionFault(rule *armedRule, matchKey string) {
	faults := rule.Do.faultKeys()
	b.requestFailed = len(faults) > 0
	if !b.requestFailed {
		faults = []string{"delay"}
	}

	b.recordFault(rule, faults[0])
	switch d := &rule.Do; {
	case d.Disconnect && rule.Phase == OnRequest:
		b.verdict.Close = policy.CloseBefore
	case d.Disconnect:
		b.verdict.Close = policy.CloseAfter
	case d.Cut > 0:
		b.verdict.Close = policy.CloseTruncated
		b.verdict.CloseAfter = d.Cut
	case d.NoAnswer > 0:
		b.verdict.Close = policy.CloseTruncated
		b.verdict.DelayReply = d.NoAnswer
	case d.Hold > 0:
		b.verdict.DelayForward = b.timeUntilLocksExpire() + d.Hold
	}

	b.injectDelay(rule, matchKey)
}

// timeUntilLocksExpire returns how long it takes until the locks of all acknowledged records have expired. It returns 0
// if that is not known, or if it is too long to wait.
func (b *faultBuilder) timeUntilLocksExpire() (left time.Duration) {
	const maxWait = 5 * time.Minute
	now := b.policy.now()
	for i := range b.request.Partitions {
		for _, held := range b.request.Partitions[i].Acquired {
			left = max(left, held.LockUntil.Sub(now))
		}
	}
	if left > maxWait {
		return 0
	}
	return left
}

// injectTopLevelError makes the whole request fail. In the phase OnRequest, none of its acknowledgements are forwarded.
func (b *faultBuilder) injectTopLevelError(rule *armedRule) {
	code := rule.Do.TopLevelError.code
	b.verdict.Replies = []policy.ReplyEdit{{TopLevel: true, ErrorCode: code, Message: rule.clientErrorMessage()}}
	b.verdict.Edits = nil

	if rule.Phase == OnResponse {
		return
	}

	for i := range b.request.Partitions {
		if p := &b.request.Partitions[i]; !p.Malformed {
			b.verdict.Edits = append(b.verdict.Edits, policy.Edit{
				TopicID:   p.TopicID,
				Partition: p.Index,
				Last:      math.MaxInt64,
				Action:    policy.Withhold,
				ErrorCode: code,
				Rule:      rule.Name,
				Reason:    rule.auditReason(),
			})
		}
	}
}

// mayRedeliverHeldRecords reports whether everything that the connection holds may be delivered once more. A consumer
// that loses its session or connection loses all its locks.
func (b *faultBuilder) mayRedeliverHeldRecords(rule *armedRule) bool {
	held := b.request.Leases
	if held == nil {
		return false // the deliveries are not known
	}
	may := true
	held.Leases(func(_ string, at policy.PartitionID, one policy.Acquisition) bool {
		may = rule.Match.matchesDeliveryCount(one.DeliveryCount) &&
			!b.isTopicProtected(b.policy.topicNameOrEmpty(at.Topic))
		return may
	})
	return may
}

// injectDelay delays the request or its response, and with it everything that follows on the connection. It lasts at
// most half the time that is left of any lock on the connection.
func (b *faultBuilder) injectDelay(rule *armedRule, matchKey string) {
	defer b.recordDelayEnd(rule)
	if rule.Do.Delay == 0 {
		return
	}

	wanted := rule.jitteredDelay(matchKey)
	now := b.policy.now()
	d := wanted
	if all := b.request.Leases; all != nil {
		all.Leases(func(_ string, _ policy.PartitionID, held policy.Acquisition) bool {
			if left := held.LockUntil.Sub(now); left > 0 {
				d = min(d, left/2)
			}
			return true
		})
	}

	if d < wanted {
		rule.shortened++
	}
	if rule.Phase == OnRequest {
		b.verdict.DelayForward = max(b.verdict.DelayForward, d)
	} else {
		b.verdict.DelayReply = max(b.verdict.DelayReply, d)
	}
}

// recordDelayEnd remembers until when the request and its response wait.
func (b *faultBuilder) recordDelayEnd(rule *armedRule) {
	if end := b.policy.now().Add(b.verdict.DelayForward + b.verdict.DelayReply); !b.policy.dryRun &&
		end.After(rule.delaysUntil) {
		rule.delaysUntil = end
	}
}

// recordFault records the fault for the audit log.
func (b *faultBuilder) recordFault(rule *armedRule, action string) {
	if b.verdict.Reason != "" {
		b.verdict.Reason += ", "
	}
	b.verdict.Reason += rule.auditReason()
	if !slices.Contains(b.verdict.Rules, rule.Name) {
		b.verdict.Rules = append(b.verdict.Rules, rule.Name)
	}
	if b.policy.onFault != nil && !b.policy.dryRun {
		b.policy.onFault(Fault{Rule: rule.Name, Action: action, At: b.policy.now()})
	}
}

func (rule *armedRule) auditReason() string { return "rule " + rule.Name }

// clientErrorMessage is the error message for the client. It makes clear that the fault does not come from the broker.
func (rule *armedRule) clientErrorMessage() string { return "injected by ackproxy, rule " + rule.Name }
