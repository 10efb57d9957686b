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
	changed      = "changed"
	delayed      = "delayed"
	dryRun       = "dry_run"
	notDelayed   = "not_delayed"
	lastDelivery = "last_delivery"
	limitAssumed = "limit_assumed"
	unknown      = "unknown"
	notFailed    = "given_back"
)

// skipReasons tells the audit log why a rule has not acted.
var skipReasons = map[string]string{
	lastDelivery: "makes no Release of a last delivery",
	limitAssumed: "releases only first deliveries, because the delivery limit is assumed",
	unknown:      "is skipped where the record or its topic is not known",
	notFailed:    "makes no Reject of records that the member gives back as it closes or leaves their partition",
}

// maxDryRuns limits the ranges of dry runs in a verdict, so that they cannot make it invalid. The metric counts all.
const maxDryRuns = 1 << 14

// maxNotes is more than the audit log shows of a reason.
const maxNotes = 16

var errNoTopicName = errors.New("the name of the topic is not known")

// resultOf returns the result for records on which a rule acts.
func (p *Policy) resultOf(r *Rule, changes bool) string {
	switch {
	case p.IsDry(r):
		return dryRun
	case changes:
		return changed
	}
	return delayed
}

// evaluation builds the verdict for one request.
type evaluation struct {
	policy       *Policy
	request      *policy.Request
	limit        func() policy.DeliveryLimit
	longestDelay func() (time.Duration, otherWork)

	verdict   policy.Verdict
	notes     []string
	granted   grant             // the longest delay
	delayedBy string            // its rule
	dryRuns   map[*prepared]int // the latest of each rule in the verdict
}

// span is delivered records of one partition with the same acknowledgement and delivery count.
type span struct {
	*policy.Partition
	policy.Range
	count int16
}

// Decide implements policy.Policy. It looks only at records that the proxy has seen delivered to the member.
func (p *Policy) Decide(ctx context.Context, r *policy.Request) (policy.Verdict, error) {
	e := evaluation{policy: p, request: r, dryRuns: map[*prepared]int{}}
	e.limit = sync.OnceValue(func() policy.DeliveryLimit { return p.options.Limit(ctx, string(r.GroupID)) })
	e.longestDelay = sync.OnceValues(func() (time.Duration, otherWork) { return longestDelay(r) })
	set := p.set.Load()
	for i := range r.Partitions {
		e.partition(ctx, set, &r.Partitions[i])
	}
	if e.verdict.DelayForward > 0 {
		p.budgets.of(r).spend(r, e.granted)
		p.delays.WithLabelValues(e.delayedBy).Add(e.verdict.DelayForward.Seconds())
	}
	e.verdict.Reason = strings.Join(e.notes, "; ")
	return e.verdict, nil
}

func (e *evaluation) partition(ctx context.Context, set *Set, p *policy.Partition) {
	eachDelivery(p, func(a *policy.Acquisition, ack int8) {
		d := delivered{p.TopicID, p.Topic, p.Index, []policy.Acquisition{*a}, 0}
		d.types.add(uint8(ack))
		if !set.mayMatch(e.request, &d) {
			return
		}
		var candidates []*prepared
		for j := range set.prepared {
			if rule := &set.prepared[j]; rule.mayMatch(e.request, &d) {
				candidates = append(candidates, rule)
			}
		}
		for first := a.First; first <= a.Last; {
			last := alikeUntil(candidates, first, a.Last)
			e.search(ctx, candidates, span{p, policy.Range{First: first, Last: last, Type: ack}, a.DeliveryCount})
			first = last + 1
		}
	})
}

// alikeUntil returns up to which offset all rules say the same as about first.
func alikeUntil(rules []*prepared, first, last int64) int64 {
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

// search applies the first rule that matches, and the dry runs before it.
func (e *evaluation) search(ctx context.Context, candidates []*prepared, s span) {
	record := sync.OnceValues(func() (policy.Record, error) {
		if err := ctx.Err(); err != nil {
			return policy.Record{}, err
		}
		return e.request.Records.Record(s.TopicID, s.Index, s.First)
	})
	uncertain := false // an earlier rule may match
	for _, rule := range candidates {
		matches, err := rule.matches(s, record)
		switch {
		case err != nil && s.Type == policy.Reject && rule.retries(): // a Release costs a delivery, and a Reject is for good
			e.count(rule, s, unknown)
			e.note(fmt.Sprintf("%s also applies where the record or its topic is not known (%s/%d)", rule.reason, s.Topic, s.Index))
			e.policy.warn(rule.Name, "the rule %s applies to records of %q that it cannot check: %v", rule.Name, s.Topic, err)
			e.apply(rule, s)
		case err != nil:
			e.skip(rule, s, unknown)
			e.policy.warn(rule.Name, "the rule %s is skipped for records of %q: %v", rule.Name, s.Topic, err)
			uncertain = uncertain || !rule.DryRun
			continue
		case !matches:
			continue
		case uncertain && rule.Do.Change == "reject": // that cannot be undone
			e.skip(rule, s, unknown)
		default:
			e.apply(rule, s)
		}
		if !rule.DryRun {
			return
		}
	}
}

// matches checks what mayMatch has left open. An error says why that is not possible.
func (r *prepared) matches(s span, read func() (policy.Record, error)) (bool, error) {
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

func (e *evaluation) apply(rule *prepared, s span) {
	to := rule.Do.typeFor(s.Type)
	isLast := rule.Do.Delay > 0 && e.isLast(s.count)
	if isLast {
		e.policy.budgets.of(e.request).noteLastFailure()
	}
	if s.Type == policy.Reject && to == policy.Release {
		if why := e.againstRelease(s.count); why != "" {
			e.skip(rule, s, why)
			return
		}
	}
	if s.Type == policy.Release && to == policy.Reject && isGivenBack(e.request, s) {
		e.skip(rule, s, notFailed)
		return
	}
	var granted grant
	if rule.Do.Delay > 0 && !isLast {
		granted = e.allowDelay(&rule.Do, s.count)
	}
	delay := granted.delay
	if to == s.Type && delay == 0 {
		e.count(rule, s, notDelayed)
		return
	}
	result := e.policy.resultOf(rule.Rule, to != s.Type)
	e.count(rule, s, result)
	switch result {
	case dryRun:
		e.addDryRun(rule, s, to, delay)
		return
	case changed:
		e.verdict.Edits = append(e.verdict.Edits, policy.Edit{TopicID: s.TopicID, Partition: s.Index, First: s.First, Last: s.Last, Type: to,
			Rule: rule.Name, Reason: rule.reason})
	}
	if delay > 0 && !slices.Contains(e.verdict.Rules, rule.Name) {
		e.verdict.Rules = append(e.verdict.Rules, rule.Name)
		e.note(rule.reason + " delays the request")
	}
	if delay > e.verdict.DelayForward {
		e.verdict.DelayForward = delay
		e.granted = granted
		e.delayedBy = rule.Name
	}
}

// allowDelay returns the delay that the locks and the member's budget leave for a record.
func (e *evaluation) allowDelay(do *Do, count int16) grant {
	longest, other := e.longestDelay()
	if longest == 0 {
		return grant{}
	}
	g := e.policy.budgets.of(e.request).allow(e.request, do, count, other)
	g.delay = min(g.delay, longest).Truncate(time.Millisecond)
	return g
}

// isLast reports whether a record is known not to come again. Its delay would then gain nothing.
func (e *evaluation) isLast(count int16) bool {
	return count >= policy.MinDeliveryLimit && int(count) == e.limit().Count
}

// againstRelease returns why a record with this delivery count may not come again after a Release, or "". The broker would then archive it without a dead letter.
func (e *evaluation) againstRelease(count int16) string {
	switch {
	case count < policy.MinDeliveryLimit:
		return ""
	case e.policy.options.DeadLetters && e.limit().Source == policy.LimitAssumed:
		group := string(e.request.GroupID)
		e.policy.warn(group, "group %q: rules release only first deliveries, because the delivery limit is not known "+
			"(set it in audit.delivery_limits, or give the source of dlq DescribeConfigs on the group and the cluster)", group)
		return limitAssumed
	case int(count) >= e.limit().Count:
		return lastDelivery
	}
	return ""
}

func (e *evaluation) addDryRun(rule *prepared, s span, to int8, delay time.Duration) {
	run := policy.DryRun{TopicID: s.TopicID, Partition: s.Index, First: s.First, Last: s.Last, Would: "change", From: s.Type, To: to,
		Delay: delay, Rule: rule.Name, Reason: rule.reason}
	if to == s.Type {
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

func (e *evaluation) skip(rule *prepared, s span, why string) {
	e.count(rule, s, why)
	e.note(fmt.Sprintf("%s %s (%s/%d)", rule.reason, skipReasons[why], s.Topic, s.Index)) // the audit event of each partition has all notes
}

func (e *evaluation) note(text string) {
	if len(e.notes) < maxNotes && !slices.Contains(e.notes, text) {
		e.notes = append(e.notes, text)
	}
}

func (e *evaluation) count(rule *prepared, s span, result string) {
	e.policy.records.WithLabelValues(rule.Name, result).Add(float64(s.Last - s.First + 1))
}
