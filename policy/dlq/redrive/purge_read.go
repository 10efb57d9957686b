package redrive

import (
	"context"
	"fmt"
	"hash/maphash"
	"iter"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file reads a topic for a purge. It keeps a few numbers of each record, and nothing of a payload.

type purgeTopic struct {
	*kafkaread.Topic
	configs map[string]string
}

// purgePartition is what a purge has read of a partition.
type purgePartition struct {
	topic      purgeTopic
	number     int32
	start, end int64 // the offsets of records
	laterEnd   int64 // the first offset that readLaterLetters has not read
	records    []purgeRecord
	isPurged   bool  // the plan changes the partition
	cutAt      int64 // its new start; set by moveKeptRecords
}

func (partition *purgePartition) key() topicPartition {
	return topicPartition{topic: partition.topic.Name, partition: partition.number}
}

type recordKind uint8

const (
	kindLetter recordKind = iota
	kindNote              // of an Accept
	kindOther             // no dead letter, or one of a later version
)

// purgeRecord stands for a record of the dead-letter topic.
type purgeRecord struct {
	recordIdentity
	offset      int64
	writtenAtMs int64
	kind        recordKind
	payloadRank uint8
	matches     bool // the filter, apart from the state
	outcome     purgeOutcome
}

// recordIdentity is equal for a record and its moved copies.
type recordIdentity struct {
	failure failure // zero for kindOther
	digest  uint64
}

// allRecords yields the records before the cuts, in their order.
func (p *purger) allRecords() iter.Seq2[*purgePartition, *purgeRecord] {
	return func(yield func(*purgePartition, *purgeRecord) bool) {
		for _, partition := range p.partitions {
			for i := range partition.records {
				if !yield(partition, &partition.records[i]) {
					return
				}
			}
		}
	}
}

func (p *purger) readTopic(ctx context.Context) error {
	spans := partitionSpans{}
	for _, topic := range p.topics {
		topicSpans, err := p.addPartitions(ctx, topic)
		if err != nil {
			return err
		}
		maps.Copy(spans, topicSpans)
	}
	if err := p.readHistory(ctx, spans); err != nil {
		return err
	}

	partitions := map[topicPartition]*purgePartition{}
	for _, partition := range p.partitions {
		partitions[partition.key()] = partition
	}

	p.onLetter, p.onState = p.Filter.splitByState()
	p.siblings.hasMatched = map[uint64]bool{}
	err := spans.forEachRemainingRecord(ctx, p.client, func(rec *kgo.Record) error {
		record, dead := p.describeRecord(rec)
		if record.kind != kindOther {
			p.catalog.learn(dead)
		}
		partition := partitions[topicPartition{topic: rec.Topic, partition: rec.Partition}]
		partition.records = append(partition.records, record)
		if record.kind == kindLetter {
			p.addToSiblings(partition, dead)
		}
		return nil
	}, p.Progress)
	if err != nil {
		return err
	}

	p.followSiblings()
	return p.catalog.completeStates(ctx, p.client)
}

func (p *purger) addPartitions(ctx context.Context, topic purgeTopic) (partitionSpans, error) {
	// first, so that a transaction that begins in between does not look like one that hides records
	ends, err := p.listOffsets(ctx, topic, kafkaread.End)
	if err != nil {
		return nil, err
	}
	spans, err := listSpansOfTopic(ctx, p.client, topic.Topic)
	if err != nil {
		return nil, err
	}

	for _, tp := range spans.sortedPartitions() {
		s := spans[tp]
		partition := &purgePartition{topic: topic, number: tp.partition, start: s.start, end: s.end, laterEnd: s.end}
		p.partitions = append(p.partitions, partition)
		p.behindTransaction += max(ends[tp.partition]-s.end, 0)
	}
	return spans, nil
}

func (p *purger) readHistory(ctx context.Context, deadLetters partitionSpans) error {
	log, denied, err := openHistory(ctx, p.client, "", p.Warn)
	if err != nil {
		return err
	}
	if denied != nil {
		return historyRequiredError("a purge", denied)
	}

	// A broker that is down hides its groups, and loadOldPositions would then miss their positions.
	if _, err := kadm.NewClient(p.client.Client).ListGroups(ctx); isOutage(err) {
		return fmt.Errorf("list the groups: %w", err)
	}

	p.catalog.trackReplays()
	p.catalog.exclusions = newExclusions(p.Filter)
	if err := p.catalog.keepSourceTopicsOf(ctx, log, deadLetters); err != nil {
		return err
	}
	if err := log.readToEnd(ctx, false, p.catalog.addHistoryEntry); err != nil {
		return err
	}
	_, err = p.catalog.loadOldPositions(ctx, p.client, p.Topic)
	return err
}

// describeRecord returns what a purge keeps of a record. dead is nil for kindOther.
func (p *purger) describeRecord(rec *kgo.Record) (record purgeRecord, dead *deadLetter) {
	record = purgeRecord{offset: rec.Offset, writtenAtMs: rec.Timestamp.UnixMilli(), kind: kindOther}
	dead = p.catalog.parseDeadLetter(rec, "")
	if dead == nil || dead.Version > letter.Version {
		record.digest = digestRecord(rec.Key, rec.Value, rec.Headers)
		return record, nil
	}

	record.kind = kindLetter
	if dead.isNote() {
		record.kind = kindNote
	}
	record.failure = dead.failure()
	record.digest = digestRecord(rec.Key, rec.Value, headersAfterMove(rec, dead))
	record.payloadRank = dead.payloadRank
	record.matches = p.onLetter.matchesDeadLetter(dead, p.now)
	return record, dead
}

var digestSeed = maphash.MakeSeed()

func digestRecord(key, value []byte, headers []kgo.RecordHeader) uint64 {
	var digest maphash.Hash
	digest.SetSeed(digestSeed)
	add := func(field []byte) {
		maphash.WriteComparable(&digest, nullableLen(field))
		digest.Write(field)
	}

	add(key)
	add(value)
	for _, header := range headers {
		maphash.WriteComparable(&digest, header.Key)
		add(header.Value)
	}
	return digest.Sum64()
}

// readLaterLetters reads on to the end of the topic, also through open transactions. A dead letter there may be aborted,
// so it only makes the purge keep more, and the catalog learns nothing from it.
func (p *purger) readLaterLetters(ctx context.Context) error {
	var ends []int64
	for _, partition := range p.partitions {
		var err error
		if partition.number == 0 {
			if ends, err = p.listOffsets(ctx, partition.topic, kafkaread.End); err != nil {
				return err
			}
		}

		cursor := p.client.Cursor(partition.topic.Topic, partition.number, partition.laterEnd, ends[partition.number])
		err = cursor.Each(ctx, func(rec *kgo.Record) error {
			if record, _ := p.describeRecord(rec); record.kind == kindLetter {
				p.later = append(p.later, record)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("read %s: %w", partition.topic.Name, err)
		}
		partition.laterEnd = cursor.Next
	}
	return nil
}

// countArrivedLetters looks behind the cuts for dead letters that should be gone. A purge with another filter moves
// them there, and a user who erases a customer must hear of it.
func (p *purger) countArrivedLetters(ctx context.Context) error {
	spans := partitionSpans{}
	for _, topic := range p.topics {
		topicSpans, err := listSpansOfTopic(ctx, p.client, topic.Topic)
		if err != nil {
			return err
		}
		maps.Copy(spans, topicSpans)
	}
	for _, partition := range p.partitions {
		s := spans[partition.key()]
		s.next = max(s.next, partition.end)
	}

	isNeeded := map[recordIdentity]bool{}
	for _, record := range p.allRecords() {
		if record.outcome == keepOnlyPayload || record.outcome == keepHigherCount {
			isNeeded[record.recordIdentity] = true
		}
	}

	return spans.forEachRemainingRecord(ctx, p.client, func(rec *kgo.Record) error {
		record, dead := p.describeRecord(rec)
		if record.kind == kindLetter && !isNeeded[record.recordIdentity] && p.chooseOutcome(&record, dead) == deleteLetter {
			p.result.Arrived++
		}
		return nil
	}, nil)
}

func (p *purger) listOffsets(ctx context.Context, topic purgeTopic, at int64) ([]int64, error) {
	offsets, err := p.client.Offsets(ctx, topic.Topic, at)
	if err != nil {
		return nil, fmt.Errorf("list the offsets of %s: %w", topic.Name, err)
	}
	return offsets, nil
}
