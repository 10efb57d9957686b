package redrive

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// indexedLetter is a dead letter that the run may replay, unless a later record of its topic says otherwise.
type indexedLetter struct {
	failure
	key      indexKey
	groupBit uint16
	matches  bool // the filter, apart from the state
}

// indexDeadLetters reads the dead letters once ahead of the run, because the fullest one of a record may come last, and
// so may what decides its state.
func (r *redriver) indexDeadLetters(ctx context.Context, spans partitionSpans) error {
	onLetter, onState := r.Filter.splitByState()
	var indexed []indexedLetter
	err := spans.clone().forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		dead := r.catalog.parseDeadLetter(rec, r.To)
		if dead == nil || dead.Version > letter.Version {
			return nil
		}

		r.catalog.learn(dead)
		if !dead.isNote() && onLetter.willMatchWhenOlder(dead, r.now) {
			spans.endSpanBefore(rec)
		}
		if dead.isNote() || rec.Offset >= spans[topicPartition{topic: rec.Topic, partition: rec.Partition}].end {
			return nil
		}
		if r.scope != "" && dead.Group == r.scope { // the brokers may not list that group
			return r.groupNameInUseError()
		}

		key, state, _ := r.index.lookupState(&dead.source)
		state.payloadRank = max(state.payloadRank, dead.payloadRank)
		r.index.states[key] = state

		groupBit := r.failedGroups.assignGroupBit(dead)
		if r.needsReplay(dead) {
			matches := onLetter.matchesDeadLetter(dead, r.now)
			indexed = append(indexed, indexedLetter{failure: dead.failure(), key: key, groupBit: groupBit, matches: matches})
		}
		return nil
	}, r.Scanning)
	if err != nil {
		return err
	}

	if err := r.learnLimits(ctx, spans, indexed); err != nil {
		return err
	}
	for _, l := range indexed {
		if err := r.selectInIndex(ctx, l, onState); err != nil {
			return err
		}
	}
	return nil
}

func (r *redriver) selectInIndex(ctx context.Context, l indexedLetter, onState Filter) error {
	dead := r.catalog.judge(l.failure)
	if !r.needsReplay(&dead) {
		return nil
	}

	state := r.index.states[l.key]
	state.groupBits |= l.groupBit
	isSelected := l.matches && r.excludedCause(&dead) == "" && onState.matchesDeadLetter(&dead, r.now)
	if isSelected {
		state.flags |= flagSelected
		state.selectedGroupBits |= l.groupBit
	}
	r.index.states[l.key] = state

	if !isSelected {
		return nil
	}
	if limits := &r.catalog.limits; limits.needsHigherCounts(&dead) && limits.lastFailure(&dead).count != certainCount {
		r.warnOnce(fmt.Sprintf("the delivery limit of the group %q is not known, so jobs count as failed from their "+
			"fifth attempt on: if the limit is higher, finished jobs run again (allow DescribeConfigs on the group and "+
			"the cluster, or write audit.delivery_limits)", dead.Group))
	}
	_, err := r.lookupTargetTopic(ctx, dead.source.Target)
	return err
}

// learnLimits reads the limits of the groups. Where that is not allowed, it reads the dead letters before the spans that
// may show a higher delivery count.
func (r *redriver) learnLimits(ctx context.Context, spans partitionSpans, indexed []indexedLetter) error {
	if _, err := r.catalog.limits.readFromBrokers(ctx, r.client.Client); err != nil {
		return err
	}

	var since time.Time
	for _, l := range indexed {
		if !l.limitUnknown {
			continue
		}
		if dead := r.catalog.judge(l.failure); r.catalog.limits.needsHigherCounts(&dead) {
			since = earlier(since, dead.Time.Add(-higherCountWindow))
		}
	}
	if since.IsZero() {
		return nil
	}

	offsets, err := kadm.NewClient(r.client.Client).ListOffsetsAfterMilli(ctx, max(since.UnixMilli(), 0), r.Topic)
	if err == nil {
		err = offsets.Error()
	}
	if err != nil {
		return fmt.Errorf("topic %s: %w", r.Topic, err)
	}

	before := spans.clone()
	for at, s := range before {
		s.end = s.next
		s.next = min(offsets[at.topic][at.partition].Offset, s.end)
	}
	return before.forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		if dead := r.catalog.parseDeadLetter(rec, r.To); dead != nil {
			r.catalog.learn(dead)
		}
		return nil
	}, nil)
}
