package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// The results of a match, as the metric names them.
const (
	resultChanged      = "changed"
	resultDelayed      = "delayed"
	resultDryRun       = "dry_run"
	resultNotDelayed   = "not_delayed"
	resultLastDelivery = "last_delivery"
	resultLimitAssumed = "limit_assumed"
	resultUnknown      = "unknown"
	resultGivenBack    = "given_back"
)

// skipReasons tells the audit log why a rule has not acted.
var skipReasons = map[string]string{
	resultLastDelivery: "makes no Release of a last delivery",
	resultLimitAssumed: "releases only first deliveries, because the delivery limit is assumed",
	resultUnknown:      "is skipped where the record or its topic is not known",
	resultGivenBack:    "makes no Reject of records that the member gives back as it closes or leaves their partition",
}

// maxDryRuns limits the ranges of dry runs in a verdict, so that they cannot make it invalid. The metric counts all.
const maxDryRuns = 1 << 14

// maxNotes is more than the audit log shows of a reason.
const maxNotes = 16

var errNoTopicName = errors.New("the name of the topic is not known")

// actionResultLabel returns the result for records on which a rule acts.
func (p *Policy) actionResultLabel(r *Rule, changesAck bool) string {
	switch {
	case p.IsDry(r):
		return resultDryRun
	case changesAck:
		return resultChanged
	}
	return resultDelayed
}

// verdictBuilder builds the verdict for one request.
type verdictBuilder struct {
	policy              *Policy
	request             *policy.Request
	deliveryLimit       func() policy.DeliveryLimit
	maxDelayWithinLocks func() (time.Duration, otherHeldRecords)

	verdict   policy.Verdict
	notes     []string
	granted   delayGrant            // the longest delay
	delayedBy string                // its rule
	dryRuns   map[*preparedRule]int // the latest of each rule in the verdict
}

// ackedRange is delivered records of one partition with the same acknowledgement and delivery count.
type ackedRange struct {
	*policy.Partition
	policy.Range
	deliveryCount int16
}

// Decide implements policy.Policy. It looks only at records that the proxy has seen delivered to the member.
func (p *Policy) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	e := verdictBuilder{policy: p, request: r, dryRuns: map[*preparedRule]int{}}
	e.deliveryLimit = sync.OnceValue(func() policy.DeliveryLimit { return p.options.Limit(ctx, string(r.GroupID)) })
	e.maxDelayWithinLocks = sync.OnceValues(func() (time.Duration, otherHeldRecords) { return maxDelayWithinLocks(r) })

	set := p.set.Load()
	for i := range r.Partitions {
		e.evaluatePartition(ctx, set, &r.Partitions[i])
	}

	if e.verdict.DelayForward > 0 {
		p.budgets.getOrCreate(r).chargeDelay(r, e.granted)
		p.delaySeconds.WithLabelValues(e.delayedBy).Add(e.verdict.DelayForward.Seconds())
	}

	e.verdict.Reason = strings.Join(e.notes, "; ")
	return e.verdict, nil
}

func (b *verdictBuilder) evaluatePartition(ctx context.Context, set *Set, p *policy.Partition) {
	forEachAckedDelivery(p, func(a *policy.Acquisition, ack int8) {
		d := partitionDeliveries{
			topicID:   p.TopicID,
			topic:     p.Topic,
			partition: p.Index,
			acquired:  []policy.Acquisition{*a},
			types:     0,
		}

		d.types.add(uint8(ack))
		if !set.mayMatch(b.request, &d) {
			return
		}

		var candidates []*preparedRule
		for j := range set.ackRules {
			if rule := &set.ackRules[j]; rule.mayMatch(b.request, &d) {
				candidates = append(candidates, rule)
			}
		}

		for first := a.First; first <= a.Last; {
			last := lastOffsetWithSameRules(candidates, first, a.Last)
			b.applyFirstMatchingRule(ctx, candidates, ackedRange{
				Partition:     p,
				Range:         policy.Range{First: first, Last: last, Type: ack},
				deliveryCount: a.DeliveryCount,
			})
			first = last + 1
		}
	})
}

// lastOffsetWithSameRules returns up to which offset all rules say the same as about first.
func lastOffsetWithSameRules(rules []*preparedRule, first, last int64) int64 {
	for _, rule := range rules {
		switch from, to := rule.OffsetBounds(); {
		case first < from:
			last = min(last, from-1)
		case first > to:
		case rule.Match.ReadsRecords():
			return first
		default:
			last = min(last, to)
		}
	}

	return last
}

// applyFirstMatchingRule applies the first rule that matches, and the dry runs before it.
func (b *verdictBuilder) applyFirstMatchingRule(ctx context.Context, candidates []*preparedRule, s ackedRange) {
	record := sync.OnceValues(func() (policy.Record, error) {
		if err := ctx.Err(); err != nil {
			return policy.Record{}, err
		}
		return b.request.Records.Record(s.TopicID, s.Index, s.First)
	})

	uncertain := false // an earlier rule may match
	for _, rule := range candidates {
		matches, err := rule.matchesSpan(b.request.GroupID, s, record)
		switch {
		case err != nil && s.Type == policy.Reject && rule.turnsRejectIntoRelease():
			// a Release costs a delivery, and a Reject is for good
			b.countRecords(rule, s, resultUnknown)
			b.addNote(fmt.Sprintf("%s also applies where the record or its topic is not known (%s/%d)",
				rule.reason, s.Topic, s.Index))
			b.policy.warnRateLimited(rule.Name, "the rule %s applies to records of %q that it cannot check: %v",
				rule.Name, s.Topic, err)
			b.applyRule(rule, s)
		case err != nil:
			b.recordSkippedRule(rule, s, resultUnknown)
			b.policy.warnRateLimited(rule.Name, "the rule %s is skipped for records of %q: %v", rule.Name, s.Topic, err)
			uncertain = uncertain || !rule.DryRun
			continue
		case !matches:
			continue
		case uncertain && rule.Do.Change == "reject": // that cannot be undone
			b.recordSkippedRule(rule, s, resultUnknown)
		default:
			b.applyRule(rule, s)
		}

		if !rule.DryRun {
			return
		}
	}
}

// matchesSpan checks what mayMatch has left open. An error says why that is not possible.
func (r *preparedRule) matchesSpan(group []byte, s ackedRange, read func() (policy.Record, error)) (bool, error) {
	switch {
	case !r.MatchesOffsets(s.First, s.Last):
		return false, nil
	case !r.matchesTopicOrSource(group, s.Topic, s.TopicID):
		return false, errNoTopicName
	case !r.Match.ReadsRecords():
		return true, nil
	}
	record, err := read()
	return err == nil && r.Match.matchesRecord(&record), err
}

func (b *verdictBuilder) applyRule(rule *preparedRule, s ackedRange) {
	newType := rule.Do.forwardedAckType(s.Type)
	isLast := rule.Do.Delay > 0 && b.isLastDelivery(s.deliveryCount)
	if isLast {
		b.policy.budgets.getOrCreate(b.request).recordLastDeliveryFailure()
	}

	if s.Type == policy.Reject && newType == policy.Release {
		if result := b.reasonAgainstRelease(s.deliveryCount); result != "" {
			b.recordSkippedRule(rule, s, result)
			return
		}
	}
	if s.Type == policy.Release && newType == policy.Reject && mayBeLibraryRelease(b.request, s) {
		b.recordSkippedRule(rule, s, resultGivenBack)
		return
	}

	var granted delayGrant
	if rule.Do.Delay > 0 && !isLast {
		granted = b.grantDelay(&rule.Do, s.deliveryCount)
	}

	delay := granted.delay
	if newType == s.Type && delay == 0 {
		b.countRecords(rule, s, resultNotDelayed)
		return
	}

	result := b.policy.actionResultLabel(rule.Rule, newType != s.Type)
	b.countRecords(rule, s, result)
	switch result {
	case resultDryRun:
		b.addDryRun(rule, s, newType, delay)
		return
	case resultChanged:
		b.verdict.Edits = append(b.verdict.Edits, policy.Edit{
			TopicID:   s.TopicID,
			Partition: s.Index,
			First:     s.First,
			Last:      s.Last,
			Type:      newType,
			Rule:      rule.Name,
			Reason:    rule.reason,
		})
	}

	if delay > 0 && !slices.Contains(b.verdict.Rules, rule.Name) {
		b.verdict.Rules = append(b.verdict.Rules, rule.Name)
		b.addNote(rule.reason + " delays the request")
	}
	if delay > b.verdict.DelayForward {
		b.verdict.DelayForward = delay
		b.granted = granted
		b.delayedBy = rule.Name
	}
}

// grantDelay returns the delay that the locks and the member's budget leave for a record.
func (b *verdictBuilder) grantDelay(do *Do, deliveryCount int16) delayGrant {
	longest, other := b.maxDelayWithinLocks()
	if longest == 0 {
		return delayGrant{}
	}
	g := b.policy.budgets.getOrCreate(b.request).grantDelay(b.request, do, deliveryCount, other)
	g.delay = min(g.delay, longest).Truncate(time.Millisecond)
	return g
}

// isLastDelivery reports whether a record is known not to come again. Its delay would then gain nothing.
func (b *verdictBuilder) isLastDelivery(deliveryCount int16) bool {
	return deliveryCount >= policy.MinDeliveryLimit && int(deliveryCount) == b.deliveryLimit().Count
}

// reasonAgainstRelease returns why a record with this delivery count may not come again after a Release, or "". The
// broker would then archive it without a dead letter.
func (b *verdictBuilder) reasonAgainstRelease(deliveryCount int16) string {
	switch {
	case deliveryCount < policy.MinDeliveryLimit:
		return ""
	case b.policy.options.DeadLetters && b.deliveryLimit().Source == policy.LimitAssumed:
		b.policy.warnOfAssumedLimit(string(b.request.GroupID))
		return resultLimitAssumed
	case int(deliveryCount) >= b.deliveryLimit().Count:
		return resultLastDelivery
	}

	return ""
}

func (p *Policy) warnOfAssumedLimit(group string) {
	const effect = "group %q: rules release only first deliveries, because "
	if p.options.LimitOutage != nil {
		if cause := p.options.LimitOutage(group); cause != "" {
			p.warnRateLimited(group, effect+"the delivery limit cannot be read from the brokers now: %s", group, cause)
			return
		}
	}

	p.warnRateLimited(group, effect+"the delivery limit is not known "+
		"(set it in audit.delivery_limits, or give the source of dlq DescribeConfigs on the group and the cluster)", group)
}

func (b *verdictBuilder) addDryRun(rule *preparedRule, s ackedRange, newType int8, delay time.Duration) {
	run := policy.DryRun{
		TopicID:   s.TopicID,
		Partition: s.Index,
		First:     s.First,
		Last:      s.Last,
		Would:     "change",
		From:      s.Type,
		To:        newType,
		Delay:     delay,
		Rule:      rule.Name,
		Reason:    rule.reason,
	}

	if newType == s.Type {
		run.Would = "delay"
	}

	if i, known := b.dryRuns[rule]; known {
		continued := b.verdict.DryRuns[i]
		continued.First = continued.Last + 1
		continued.Last = run.Last
		if continued == run {
			b.verdict.DryRuns[i].Last = run.Last
			return
		}
	}

	if len(b.verdict.DryRuns) < maxDryRuns {
		b.dryRuns[rule] = len(b.verdict.DryRuns)
		b.verdict.DryRuns = append(b.verdict.DryRuns, run)
	}
}

func (b *verdictBuilder) recordSkippedRule(rule *preparedRule, s ackedRange, result string) {
	b.countRecords(rule, s, result)
	// the audit event of each partition has all notes
	b.addNote(fmt.Sprintf("%s %s (%s/%d)", rule.reason, skipReasons[result], s.Topic, s.Index))
}

func (b *verdictBuilder) addNote(text string) {
	if len(b.notes) < maxNotes && !slices.Contains(b.notes, text) {
		b.notes = append(b.notes, text)
	}
}

func (b *verdictBuilder) countRecords(rule *preparedRule, s ackedRange, result string) {
	b.policy.recordsTotal.WithLabelValues(rule.Name, result).Add(float64(s.Last - s.First + 1))
}
