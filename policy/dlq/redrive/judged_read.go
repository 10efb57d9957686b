package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

const (
	// maxWaitingBytes limits the dead letters that wait for the end of the topics. Further ones are read again.
	maxWaitingBytes = 64 << 20
	// waitingLetterBytes is the memory of a waiting dead letter, without its message and its record.
	waitingLetterBytes = 700
)

// ReadOptions says what Inspector.Read reads.
type ReadOptions struct {
	Client          []kgo.Opt
	Topics          []string
	Filter          Filter
	ConfiguredLimit ConfiguredLimit // may be nil
	// KeepsOrder gives the dead letters in the order of their partitions. Otherwise the closed ones come first.
	KeepsOrder bool
	// NeedsRecords gives each dead letter with its record, which is otherwise nil.
	NeedsRecords bool
	// SkipsDetails leaves out who has replayed or discarded a record, when, and where its copies are.
	SkipsDetails bool
	Progress     func(done, total int64) // may be nil
}

// Read calls each for the dead letters that a filter selects, and for the records that are no dead letters. Unlike
// Inspect, it knows the whole topic: a later record can say that the group has accepted an earlier one. After an error
// about one topic or partition, the others have been read. each must copy a Letter that it keeps.
func (i *Inspector) Read(
	ctx context.Context,
	o ReadOptions,
	each func(l *Letter, record *kgo.Record, isDeadLetter bool),
) error {
	client, err := kafkaread.NewClient(o.Client)
	if err != nil {
		return err
	}
	defer client.Close()

	i.catalog.limits.configured = o.ConfiguredLimit
	i.catalog.exclusions = newExclusions(o.Filter)
	i.skipsDetails = o.SkipsDetails
	r := judgedRead{Inspector: i, ReadOptions: o, each: each, now: time.Now(), overflow: map[topicPartition]*span{}}
	r.onLetter, r.onState = o.Filter.splitByState()

	topics, err := i.findTopicsToRead(ctx, client, o.Topics)
	if err != nil {
		return err
	}
	readErr := readTopics(ctx, client, topics, r.add, o.Progress)
	if ctx.Err() != nil {
		return readErr
	}
	if err := i.catalog.completeStates(ctx, client); err != nil {
		return errors.Join(readErr, err)
	}

	for n := 0; n < len(r.waiting) && ctx.Err() == nil; n++ {
		r.finish(&r.waiting[n])
	}
	r.waiting = nil
	return errors.Join(readErr, r.readOverflow(ctx, client))
}

// findTopicsToRead adds the scheduled topics that the user may read. It need not be the user's team that has retries.
func (i *Inspector) findTopicsToRead(ctx context.Context, client *kafkaread.Client, dlqTopics []string) ([]string, error) {
	topics := i.catalog.withScheduledTopics(dlqTopics)
	scheduled := slices.DeleteFunc(slices.Clone(topics), func(topic string) bool { return !isScheduledTopic(topic) })
	isUnreadable, err := FindUnreadableTopics(ctx, client.Client, scheduled)
	if err != nil {
		return nil, fmt.Errorf("describe the scheduled topics: %w", err)
	}

	for _, topic := range scheduled {
		if isUnreadable[topic] && i.warn != nil {
			i.warn("scheduled and overdue dead letters are left out: allow Read on the topic " + topic + ", as acls --retry does")
		}
	}
	return slices.DeleteFunc(topics, func(topic string) bool { return isUnreadable[topic] }), nil
}

// judgedRead is the state of one call of Inspector.Read.
type judgedRead struct {
	*Inspector
	ReadOptions
	each              func(*Letter, *kgo.Record, bool)
	now               time.Time
	onLetter, onState Filter

	given        Letter // reused for each call of each
	waiting      []waitingLetter
	waitingBytes int
	overflow     partitionSpans // the records from which on there was no room
}

type waitingLetter struct {
	letter  *Letter
	failure failure
	record  *kgo.Record
}

func (r *judgedRead) add(record *kgo.Record) {
	dead := r.catalog.parseDeadLetter(record, "")
	if dead != nil {
		r.catalog.learn(dead)
	}

	at := topicPartition{topic: record.Topic, partition: record.Partition}
	if r.waitingBytes > maxWaitingBytes && r.overflow[at] == nil {
		r.overflow[at] = &span{start: record.Offset, next: record.Offset}
	}
	if overflow := r.overflow[at]; overflow != nil {
		overflow.end = record.Offset + 1
		return
	}

	if dead == nil || (dead.isClosed() && !r.KeepsOrder) {
		r.give(record, dead)
	} else if !dead.isNote() && r.onLetter.matchesDeadLetter(dead, r.now) {
		r.keep(record, dead)
	}
}

// give is for a record whose state is final. dead is nil if it is no dead letter.
func (r *judgedRead) give(record *kgo.Record, dead *deadLetter) {
	if dead == nil || (!dead.isNote() && r.Filter.matchesDeadLetter(dead, r.now)) {
		r.given = r.describe(record, dead)
		r.each(&r.given, record, dead != nil)
	}
}

func (r *judgedRead) keep(record *kgo.Record, dead *deadLetter) {
	waiting := waitingLetter{letter: new(r.describe(record, dead)), failure: dead.failure()}
	r.waitingBytes += waitingLetterBytes + len(dead.Message)
	if r.NeedsRecords { // a copy, because the record would keep its fetch response in memory
		waiting.record = &kgo.Record{
			Key:     bytes.Clone(record.Key),
			Value:   bytes.Clone(record.Value),
			Headers: slices.Clone(record.Headers),
		}
		r.waitingBytes += len(record.Key) + len(record.Value)
		for n, header := range record.Headers {
			waiting.record.Headers[n] = kgo.RecordHeader{Key: strings.Clone(header.Key), Value: bytes.Clone(header.Value)}
			r.waitingBytes += len(header.Key) + len(header.Value)
		}
	}
	r.waiting = append(r.waiting, waiting)
}

func (r *judgedRead) finish(waiting *waitingLetter) {
	dead := r.catalog.judge(waiting.failure)
	if r.onState.matchesDeadLetter(&dead, r.now) {
		r.describeState(waiting.letter, &dead)
		r.each(waiting.letter, waiting.record, true)
	}
}

func (r *judgedRead) readOverflow(ctx context.Context, client *kafkaread.Client) (err error) {
	topics := map[string]*kafkaread.Topic{}
	for at, overflow := range r.overflow {
		if topics[at.topic] == nil {
			if topics[at.topic], err = client.Describe(ctx, at.topic); err != nil {
				return err
			}
		}
		overflow.topic = topics[at.topic]
	}

	return r.overflow.forEachRemainingRecord(ctx, client, func(record *kgo.Record) error {
		r.give(record, r.catalog.parseDeadLetter(record, ""))
		return nil
	}, r.Progress)
}
