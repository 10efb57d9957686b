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
func (p *Policy) actionResultLabel(r *Rule, changes bool) string {
	switch {
	case p.IsDry(r):
		return resultDryRun
	case changes:
		return resultChanged
	}
	return resultDelayed
}

// evaluation builds the verdict for one request.
type evaluation struct {
	policy              *Policy
	request             *policy.Request
	deliveryLimit       func() policy.DeliveryLimit
	maxDelayWithinLocks func() (time.Duration, otherWork)

	verdict   policy.Verdict
	notes     []string
	granted   delayGrant            // the longest delay
	delayedBy string                // its rule
	dryRuns   map[*preparedRule]int // the latest of each rule in the verdict
}

// span is delivered records of one partition with the same acknowledgement and delivery count.
type span struct {
	*policy.Partition
	policy.Range
	deliveryCount int16
}

// Decide implements policy.Policy. It looks only at records that the proxy has seen delivered to the member.
func (p *Policy) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	e := evaluation{policy: p, request: r, dryRuns: map[*preparedRule]int{}}
	e.deliveryLimit = sync.OnceValue(func() policy.DeliveryLimit { return p.options.Limit(ctx, string(r.GroupID)) })
	e.maxDelayWithinLocks = sync.OnceValues(func() (time.Duration, otherWork) { return maxDelayWithinLocks(r) })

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

func (e *evaluation) evaluatePartition(ctx context.Context, set *Set, p *policy.Partition) {
	forEachAckedDelivery(p, func(a *policy.Acquisition, ack int8) {
		d := partitionDeliveries{
			topicID:   p.TopicID,
			topic:     p.Topic,
			partition: p.Index,
			acquired:  []policy.Acquisition{*a},
			types:     0,
		}

		d.types.add(uint8(ack))
		if !set.mayMatch(e.request, &d) {
			return
		}

		var candidates []*preparedRule
		for j := range set.ackRules {
			if rule := &set.ackRules[j]; rule.mayMatch(e.request, &d) {
				candidates = append(candidates, rule)
			}
		}

		for first := a.First; first <= a.Last; {
			last := lastOffsetMatchingAlike(candidates, first, a.Last)
			e.applyFirstMatchingRule(ctx, candidates, span{
				Partition:     p,
				Range:         policy.Range{First: first, Last: last, Type: ack},
				deliveryCount: a.DeliveryCount,
			})
			first = last + 1
		}
	})
}

// lastOffsetMatchingAlike returns up to which offset all rules say the same as about first.
func lastOffsetMatchingAlike(rules []*preparedRule, first, last int64) int64 {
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
func (e *evaluation) applyFirstMatchingRule(ctx context.Context, candidates []*preparedRule, s span) {
	record := sync.OnceValues(func() (policy.Record, error) {
		if err := ctx.Err(); err != nil {
			return policy.Record{}, err
		}
		return e.request.Records.Record(s.TopicID, s.Index, s.First)
	})

	uncertain := false // an earlier rule may match
	for _, rule := range candidates {
		matches, err := rule.matchesSpan(s, record)
		switch {
		case err != nil && s.Type == policy.Reject && rule.turnsRejectIntoRelease():
			// a Release costs a delivery, and a Reject is for good
			e.countRecords(rule, s, resultUnknown)
			e.addNote(fmt.Sprintf("%s also applies where the record or its topic is not known (%s/%d)",
				rule.reason, s.Topic, s.Index))
			e.policy.warnRateLimited(rule.Name, "the rule %s applies to records of %q that it cannot check: %v",
				rule.Name, s.Topic, err)
			e.applyRule(rule, s)
		case err != nil:
			e.recordSkippedRule(rule, s, resultUnknown)
			e.policy.warnRateLimited(rule.Name, "the rule %s is skipped for records of %q: %v", rule.Name, s.Topic, err)
			uncertain = uncertain || !rule.DryRun
			continue
		case !matches:
			continue
		case uncertain && rule.Do.Change == "reject": // that cannot be undone
			e.recordSkippedRule(rule, s, resultUnknown)
		default:
			e.applyRule(rule, s)
		}

		if !rule.DryRun {
			return
		}
	}
}

// matchesSpan checks what mayMatch has left open. An error says why that is not possible.
func (r *preparedRule) matchesSpan(s span, read func() (policy.Record, error)) (bool, error) {
	switch {
	case !r.MatchesOffsets(s.First, s.Last):
		return false, nil
	case !r.MatchesTopic(s.Topic, s.TopicID):
		return false, errNoTopicName
	case !r.Match.ReadsRecords():
		return true, nil
	}
	record, err := read()
	return err == nil && r.Match.matchesRecord(&record), err
}

func (e *evaluation) applyRule(rule *preparedRule, s span) {
	newType := rule.Do.forwardedAckType(s.Type)
	isLast := rule.Do.Delay > 0 && e.isLastDelivery(s.deliveryCount)
	if isLast {
		e.policy.budgets.getOrCreate(e.request).recordLastDeliveryFailure()
	}

	if s.Type == policy.Reject && newType == policy.Release {
		if result := e.reasonAgainstRelease(s.deliveryCount); result != "" {
			e.recordSkippedRule(rule, s, result)
			return
		}
	}
	if s.Type == policy.Release && newType == policy.Reject && mayBeLibraryRelease(e.request, s) {
		e.recordSkippedRule(rule, s, resultGivenBack)
		return
	}

	var granted delayGrant
	if rule.Do.Delay > 0 && !isLast {
		granted = e.grantDelay(&rule.Do, s.deliveryCount)
	}

	delay := granted.delay
	if newType == s.Type && delay == 0 {
		e.countRecords(rule, s, resultNotDelayed)
		return
	}

	result := e.policy.actionResultLabel(rule.Rule, newType != s.Type)
	e.countRecords(rule, s, result)
	switch result {
	case resultDryRun:
		e.addDryRun(rule, s, newType, delay)
		return
	case resultChanged:
		e.verdict.Edits = append(e.verdict.Edits, policy.Edit{
			TopicID:   s.TopicID,
			Partition: s.Index,
			First:     s.First,
			Last:      s.Last,
			Type:      newType,
			Rule:      rule.Name,
			Reason:    rule.reason,
		})
	}

	if delay > 0 && !slices.Contains(e.verdict.Rules, rule.Name) {
		e.verdict.Rules = append(e.verdict.Rules, rule.Name)
		e.addNote(rule.reason + " delays the request")
	}
	if delay > e.verdict.DelayForward {
		e.verdict.DelayForward = delay
		e.granted = granted
		e.delayedBy = rule.Name
	}
}

// grantDelay returns the delay that the locks and the member's budget leave for a record.
func (e *evaluation) grantDelay(do *Do, deliveryCount int16) delayGrant {
	longest, other := e.maxDelayWithinLocks()
	if longest == 0 {
		return delayGrant{}
	}
	g := e.policy.budgets.getOrCreate(e.request).grantDelay(e.request, do, deliveryCount, other)
	g.delay = min(g.delay, longest).Truncate(time.Millisecond)
	return g
}

// isLastDelivery reports whether a record is known not to come again. Its delay would then gain nothing.
func (e *evaluation) isLastDelivery(deliveryCount int16) bool {
	return deliveryCount >= policy.MinDeliveryLimit && int(deliveryCount) == e.deliveryLimit().Count
}

// reasonAgainstRelease returns why a record with this delivery count may not come again after a Release, or "". The
// broker would then archive it without a dead letter.
func (e *evaluation) reasonAgainstRelease(deliveryCount int16) string {
	switch {
	case deliveryCount < policy.MinDeliveryLimit:
		return ""
	case e.policy.options.DeadLetters && e.deliveryLimit().Source == policy.LimitAssumed:
		group := string(e.request.GroupID)
		e.policy.warnRateLimited(group,
			"group %q: rules release only first deliveries, because the delivery limit is not known "+
				"(set it in audit.delivery_limits, or give the source of dlq DescribeConfigs on the group and the cluster)",
			group)
		return resultLimitAssumed
	case int(deliveryCount) >= e.deliveryLimit().Count:
		return resultLastDelivery
	}

	return ""
}

func (e *evaluation) addDryRun(rule *preparedRule, s span, newType int8, delay time.Duration) {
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

	if i, known := e.dryRuns[rule]; known {
		continued := e.verdict.DryRuns[i]
		continued.First = continued.Last + 1
		continued.Last = run.Last
		if continued == run {
			e.verdict.DryRuns[i].Last = run.Last
			return
		}
	}

	if len(e.verdict.DryRuns) < maxDryRuns {
		e.dryRuns[rule] = len(e.verdict.DryRuns)
		e.verdict.DryRuns = append(e.verdict.DryRuns, run)
	}
}

func (e *evaluation) recordSkippedRule(rule *preparedRule, s span, result string) {
	e.countRecords(rule, s, result)
	// the audit event of each partition has all notes
	e.addNote(fmt.Sprintf("%s %s (%s/%d)", rule.reason, skipReasons[result], s.Topic, s.Index))
}

func (e *evaluation) addNote(text string) {
	if len(e.notes) < maxNotes && !slices.Contains(e.notes, text) {
		e.notes = append(e.notes, text)
	}
}

func (e *evaluation) countRecords(rule *preparedRule, s span, result string) {
	e.policy.recordsTotal.WithLabelValues(rule.Name, result).Add(float64(s.Last - s.First + 1))
}
