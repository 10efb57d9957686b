package chaos

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

var _ policy.Interceptor = (*Policy)(nil)

// Intercepts implements policy.Interceptor. Only APIs that a rule names are buffered and decoded.
func (p *Policy) Intercepts(key int16) bool {
	if key == codec.KeyShareFetch {
		return p.hasFetchErrorRule
	}
	return codec.Known(key) && slices.Contains(p.apis, otherAPIs+API(key))
}

// Intercept implements policy.Interceptor.
func (p *Policy) Intercept(r *policy.Request, targets []policy.Target) policy.Interception {
	p.mu.Lock()
	defer p.mu.Unlock()

	builder := interceptionBuilder{
		faultBuilder: faultBuilder{policy: p, request: r, sinceArmed: p.now().Sub(p.armedAt)},
		api:          otherAPIs + API(r.APIKey),
		targets:      targets,
	}

	if p.ended.Load() {
		return policy.Interception{}
	}
	if r.APIKey == codec.KeyShareFetch {
		builder.applyFetchErrorRules()
	} else {
		builder.applyRules()
	}

	if p.dryRun {
		return policy.Interception{}
	}

	v := &builder.verdict
	return policy.Interception{
		Errors:       builder.errors,
		DelayForward: v.DelayForward,
		DelayReply:   v.DelayReply,
		Close:        v.Close,
		CloseAfter:   v.CloseAfter,
		Reason:       v.Reason,
		Rules:        v.Rules,
	}
}

// interceptionBuilder builds the verdict for one request outside share groups, or for the fetch in a ShareFetch.
type interceptionBuilder struct {
	faultBuilder
	api     API
	targets []policy.Target
	errors  map[int]policy.TargetError
}

// applyRules applies the rules for an API outside share groups.
func (b *interceptionBuilder) applyRules() {
	protected := b.isConnectionProtected()
	for i := range b.policy.rules {
		switch rule := &b.policy.rules[i]; {
		case !slices.Contains(rule.Match.API, b.api),
			rule.recordMissIf(missOtherClient, !rule.Match.toSelector().MatchesClient(b.request)):
		case rule.recordMissIf(missProtected, protected):
		case rule.Do.Error.name != "":
			b.failMatchingTargets(rule)
		default:
			b.applyRuleToWholeRequest(rule)
		}
	}
}

// isConnectionProtected reports whether the connection belongs to a protected client, or holds protected records.
func (b *interceptionBuilder) isConnectionProtected() bool {
	found := b.isClientProtected()
	if held := b.request.Leases; held != nil && !found {
		held.Leases(func(group string, at policy.PartitionID, _ policy.Acquisition) bool {
			found = b.isGroupProtected(group) || b.isTopicProtected(b.policy.topicNameOrEmpty(at.Topic))
			return !found
		})
	}
	return found
}

// isTargetProtected reports whether a target is protected, or may be. A transaction may include any topic, and a
// request that is not decoded may concern any topic or group.
func (b *interceptionBuilder) isTargetProtected(t policy.Target) bool {
	if t.Group != "" {
		return b.isGroupProtected(t.Group)
	}
	_, decoded := traitsByAPI[b.api]
	return b.isTopicProtected(t.Topic) ||
		(!decoded && slices.ContainsFunc(b.policy.protect, func(p Protect) bool { return p.Groups != nil }))
}

func (m *Match) matchesTarget(t policy.Target) bool {
	s := m.toSelector()
	return pattern.MatchesAny(m.Group, t.Group) && s.MatchesPartition(t.Partition) && s.MatchesTopic(t.Topic, t.TopicID)
}

// failMatchingTargets makes the matching targets fail. The others are not affected, unless the rule has a delay.
func (b *interceptionBuilder) failMatchingTargets(rule *armedRule) {
	if rule.recordMissIf(missProtected, rule.Do.Delay > 0 && slices.ContainsFunc(b.targets, b.isTargetProtected)) {
		return
	}

	for i, t := range b.targets {
		if rule.recordMissIf(missOtherTarget, !rule.Match.matchesTarget(t)) ||
			rule.recordMissIf(missEarlierRule, b.requestFailed || b.errors[i].Code != 0) ||
			rule.recordMissIf(missProtected, b.isTargetProtected(t)) {
			continue
		}
		if rule.decideInjection(rule.keyFromMatchNumber(), b.sinceArmed, &b.policy.limits) {
			b.setTargetError(rule, i)
			b.recordFault(rule, "error")
			b.injectDelay(rule, rule.keyFromMatchNumber())
		}
	}
}

func (b *interceptionBuilder) applyRuleToWholeRequest(rule *armedRule) {
	fails, faults := rule.Do.TopLevelError.name != "", rule.Do.faultKeys()
	ignoresTargets := !fails && !rule.Match.hasRecordConditions() && rule.Match.Group == nil
	covered := slices.ContainsFunc(b.targets, rule.Match.matchesTarget) || ignoresTargets

	missed := rule.recordMissIf(missOtherTarget, !covered) ||
		rule.recordMissIf(missEarlierRule, b.requestFailed) ||
		rule.recordMissIf(missProtected, slices.ContainsFunc(b.targets, b.isTargetProtected)) ||
		rule.recordMissIf(missHoldsOtherRecords, len(faults) > 0 && !b.mayRedeliverHeldRecords(rule))
	if missed || !rule.decideInjection(rule.keyFromMatchNumber(), b.sinceArmed, &b.policy.limits) {
		return
	}

	b.injectConnectionFault(rule, rule.keyFromMatchNumber())
	if fails {
		for i := range b.targets {
			b.setTargetError(rule, i)
		}
	}
}

func (b *interceptionBuilder) setTargetError(rule *armedRule, targetIndex int) {
	if b.errors == nil {
		b.errors = map[int]policy.TargetError{}
	}
	b.errors[targetIndex] = policy.TargetError{
		Code:     cmp.Or(rule.Do.Error, rule.Do.TopLevelError, rule.Do.FetchError).code,
		Message:  rule.clientErrorMessage(),
		Withhold: rule.Phase == OnRequest,
	}
}
