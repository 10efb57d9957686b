package redrive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// indexedLetter is a dead letter that is not closed, or that the run may replay all the same.
type indexedLetter struct {
	failure
	key       indexKey
	place     logPlace // in the dead-letter topic
	partition int32    // of the dead-letter topic
	groupBit  uint16

	matches            bool // the filter, apart from the state
	isSelected         bool
	isInScheduledTopic bool
	isUnreadable       bool // it has a later version of the format, and nothing else is set but its place
}

// indexDeadLetters reads the dead letters once ahead of the run, because the fullest one of a record may come last, and
// so may what decides its state.
func (r *redriver) indexDeadLetters(ctx context.Context, spans partitionSpans) error {
	onLetter, onState := r.Filter.splitByState()
	r.letters = nil
	r.wanted = partitionSpans{}
	r.closed.notes = nil
	r.closed.lastEpochs = map[int32]int32{}
	read := spans.clone()
	err := read.forEachRemainingRecord(ctx, r.client, func(rec *kgo.Record) error {
		return r.indexRecord(rec, onLetter, spans)
	}, r.Scanning)
	if err != nil {
		return err
	}
	if read.hasLostRecords() {
		return errLettersMoved
	}

	if err := r.learnLimits(ctx, spans); err != nil {
		return err
	}
	for i := range r.letters {
		if err := r.selectInIndex(ctx, &r.letters[i], onState); err != nil {
			return err
		}
	}
	slices.SortFunc(r.letters, func(a, b indexedLetter) int { return a.key.compare(b.key) })
	return nil
}

func (r *redriver) indexRecord(rec *kgo.Record, onLetter Filter, spans partitionSpans) error {
	if rec.Topic == r.Topic {
		r.closed.lastEpochs[rec.Partition] = rec.LeaderEpoch
	}
	dead := r.catalog.parseDeadLetter(rec, r.To)
	if dead == nil {
		return nil
	}

	if !r.onlyRecords.mayHave(&dead.source) {
		r.learnFromOtherRecord(dead)
		return nil
	}
	if r.onlyRecords != nil {
		r.wanted.widenTo(rec, spans)
	}

	l := indexedLetter{partition: rec.Partition, place: logPlace{offset: rec.Offset, leaderEpoch: rec.LeaderEpoch}}
	l.isInScheduledTopic = dead.isInScheduledTopic
	if dead.Version > letter.Version {
		l.isUnreadable = true
		r.letters = append(r.letters, l)
		return nil
	}

	r.catalog.learn(dead)
	if dead.isNote() {
		if !dead.isInScheduledTopic {
			r.closed.addNote(dead)
		}
		return nil
	}
	if r.scope != "" && dead.Group == r.scope { // the brokers may not list that group
		return r.groupNameInUseError()
	}

	key, state, _ := r.index.lookupState(&dead.source)
	state.payloadRank = max(state.payloadRank, dead.payloadRank)
	r.index.states[key] = state

	l.groupBit = r.failedGroups.assignGroupBit(dead)
	if r.needsReplay(dead) || !dead.isClosed() { // a mark must not pass a scheduled one
		l.failure = dead.failure()
		l.key = key
		l.matches = onLetter.matchesDeadLetter(dead, r.now)
		r.letters = append(r.letters, l)
	}
	return nil
}

// learnFromOtherRecord takes only what a dead letter says about its group.
func (r *redriver) learnFromOtherRecord(dead *deadLetter) {
	if dead.Version > letter.Version || dead.isNote() {
		return
	}

	dead.discarded = true // the catalog remembers no single record that is closed
	r.catalog.learn(dead)
	r.failedGroups.assignGroupBit(dead)
}

func (r *redriver) selectInIndex(ctx context.Context, l *indexedLetter, onState Filter) error {
	if l.isUnreadable {
		return nil
	}
	dead := r.catalog.judge(l.failure)
	if !r.needsReplay(&dead) {
		return nil
	}

	state := r.index.states[l.key]
	state.groupBits |= l.groupBit
	l.isSelected = l.matches && r.excludedCause(&dead) == "" && onState.matchesDeadLetter(&dead, r.now)
	if l.isSelected && state.flags&flagSelected == 0 {
		r.selectedRecords++
	}
	if l.isSelected {
		state.flags |= flagSelected
		state.selectedGroupBits |= l.groupBit
	}
	r.index.states[l.key] = state

	if !l.isSelected {
		return nil
	}
	if limits := &r.catalog.limits; limits.needsHigherCounts(&dead) && limits.lastFailure(&dead).count != certainCount {
		r.warnOnce(fmt.Sprintf("the delivery limit of the group %q is not known, so jobs count as failed from their "+
			"fifth attempt on: if the limit is higher, finished jobs run again (allow DescribeConfigs on the group and "+
			"the cluster, or write audit.delivery_limits)", dead.Group))
	}
	if dead.source.Target != dead.Topic {
		r.retryTopics[dead.source.Target] = true
	}
	_, err := r.lookupTargetTopic(ctx, dead.source.Target)
	return err
}

// learnLimits reads the limits of the groups. Where that is not allowed, it reads the dead letters before the spans that
// may show a higher delivery count.
func (r *redriver) learnLimits(ctx context.Context, spans partitionSpans) error {
	if err := r.catalog.completeStates(ctx, r.client); err != nil {
		return err
	}

	var since time.Time
	for _, l := range r.letters {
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

	before := spans.ofTopic(r.Topic).clone()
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
