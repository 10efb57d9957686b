package redrive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file has the writes and the cuts of a purge.

// placeholderGroup is the group of the note that a purge writes into each partition first.
const placeholderGroup = "ackproxy-purge"

var errPartitionChanged = errors.New("the partition has other records than before, as after an unclean leader election")

// moverOptions compress, because a dead letter may fit into its topic only so. Every client library reads gzip.
func moverOptions() []kgo.Opt {
	return []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RecordDeliveryTimeout(kafkaread.Timeout),
		kgo.ProducerBatchCompression(kgo.GzipCompression()),
		kgo.ProducerBatchMaxBytes(maxBatchBytes),
	}
}

// headersAfterMove returns the headers with which a dead letter means the same at another offset and time. They are its
// own if it has been moved before.
func headersAfterMove(rec *kgo.Record, dead *deadLetter) []kgo.RecordHeader {
	standsForItself := dead.source.Topic == rec.Topic && dead.source.Offset == rec.Offset
	if standsForItself {
		return toKgoHeaders(letter.WithFirstOffset(dead.headers, rec.Offset, dead.Time))
	}
	if dead.Time.Equal(rec.Timestamp) { // otherwise a header has the time, which saves reading the headers again
		if info, _ := letter.Read(dead.headers); info.Time.IsZero() {
			return toKgoHeaders(letter.WithTime(dead.headers, dead.Time))
		}
	}
	return rec.Headers
}

func toKgoHeaders(headers []policy.RecordHeader) []kgo.RecordHeader {
	converted := make([]kgo.RecordHeader, len(headers))
	for i, header := range headers {
		converted[i] = kgo.RecordHeader(header)
	}
	return converted
}

// moveKeptRecords moves all notes first. So no reader, and no other purge, finds a moved dead letter without its note.
func (p *purger) moveKeptRecords(ctx context.Context) error {
	for _, step := range []func(context.Context, *purgePartition) error{p.writePlaceholder, p.moveNotes, p.moveOthers} {
		for _, partition := range p.partitions {
			if !partition.isPurged {
				continue
			}
			if err := step(ctx, partition); err != nil {
				return fmt.Errorf("%s/%d: %w", partition.topic.Name, partition.number, err)
			}
		}
	}
	return nil
}

// writePlaceholder makes the brokers close the partition's file if that is old enough, even if there is nothing to move.
// Every release skips the placeholder, as the note of an Accept. The cut takes it along unless a record came before it.
func (p *purger) writePlaceholder(ctx context.Context, partition *purgePartition) error {
	note := letter.Letter{
		Group:   placeholderGroup,
		Topic:   p.Topic,
		Reason:  letter.AcceptedLater,
		Payload: letter.Unavailable,
		Time:    time.Now(),
	}
	rec := &kgo.Record{Topic: partition.topic.Name, Partition: partition.number, Headers: toKgoHeaders(note.Headers(letter.KIP1191))}
	if err := p.produce(ctx, partition.topic, []*kgo.Record{rec}); err != nil {
		return err
	}

	partition.cutAt = partition.end
	switch {
	case rec.Offset == partition.end:
		partition.cutAt++
	case 0 <= rec.Offset && rec.Offset < partition.end:
		return errPartitionChanged
	}
	return nil
}

func (p *purger) moveNotes(ctx context.Context, partition *purgePartition) error {
	return p.moveRecords(ctx, partition, func(record *purgeRecord) bool {
		return record.kind == kindNote && record.outcome.isKept()
	})
}

// moveOthers also reads the last record again, whatever its outcome. If that is unchanged, so is all before it.
func (p *purger) moveOthers(ctx context.Context, partition *purgePartition) error {
	return p.moveRecords(ctx, partition, func(record *purgeRecord) bool {
		isLast := record == &partition.records[len(partition.records)-1]
		return (record.kind != kindNote && record.outcome.isKept()) || (isLast && !record.outcome.isKept())
	})
}

// moveRecords reads some records again, checks that they are unchanged, and moves those that stay.
func (p *purger) moveRecords(ctx context.Context, partition *purgePartition, isWanted func(*purgeRecord) bool) error {
	wanted := map[int64]*purgeRecord{}
	var offsets []int64
	for i := range partition.records {
		if record := &partition.records[i]; isWanted(record) {
			wanted[record.offset] = record
			offsets = append(offsets, record.offset)
		}
	}

	cursor := newReadCommittedCursor(p.client, partition.topic.Topic, partition.number, partition.start, partition.end)
	for _, offset := range offsets {
		if offset < cursor.Next {
			continue
		}
		cursor.Next = offset
		fetched, err := cursor.Read(ctx)
		if err != nil {
			return err
		}

		var moved []*kgo.Record
		for _, rec := range fetched {
			if record := wanted[rec.Offset]; record != nil {
				delete(wanted, rec.Offset)
				if moved, err = p.appendCopyIfKept(moved, record, rec); err != nil {
					return err
				}
			}
		}
		if err := p.produce(ctx, partition.topic, moved); err != nil {
			return err
		}
	}
	return p.checkRecordsWereCut(ctx, partition, wanted)
}

func (p *purger) appendCopyIfKept(batch []*kgo.Record, record *purgeRecord, rec *kgo.Record) ([]*kgo.Record, error) {
	again, dead := p.describeRecord(rec)
	if again.recordIdentity != record.recordIdentity {
		return nil, errPartitionChanged
	}
	if !record.outcome.isKept() {
		return batch, nil
	}

	moved := &kgo.Record{Topic: rec.Topic, Partition: rec.Partition, Key: rec.Key, Value: rec.Value, Headers: rec.Headers}
	if dead != nil {
		moved.Headers = headersAfterMove(rec, dead)
	}
	if at := record.lastWrittenAt(); record.outcome == keepRecentNote && at.Before(p.now) {
		moved.Timestamp = at // or frequent purges would keep it recent for ever
	}
	return append(batch, moved), nil
}

// checkRecordsWereCut accepts missing records if the partition now starts after them. Then retention has deleted them,
// or another purge, which has moved those that must stay.
func (p *purger) checkRecordsWereCut(ctx context.Context, partition *purgePartition, missing map[int64]*purgeRecord) error {
	if len(missing) == 0 {
		return nil
	}
	starts, err := p.listOffsets(ctx, partition.topic, kafkaread.Start)
	if err != nil {
		return err
	}

	for offset := range missing {
		if offset >= starts[partition.number] {
			return errPartitionChanged
		}
	}
	return nil
}

// produce writes one batch after the other, because the client's own limit is far above the topic's.
func (p *purger) produce(ctx context.Context, topic purgeTopic, records []*kgo.Record) error {
	batchBytes := copies.MaxSharedBatchBytes
	if limit, isKnown := topicBatchLimit(topic.configs); isKnown {
		batchBytes = min(batchBytes, limit)
	}

	for len(records) > 0 {
		count := copies.CountFittingInBatch(records, batchBytes)
		err := p.client.ProduceSync(ctx, records[:count]...).FirstErr()
		if errors.Is(err, kerr.MessageTooLarge) {
			return fmt.Errorf("%w (raise max.message.bytes of the topic)", err)
		}
		if err != nil {
			return err
		}
		records = records[count:]
	}
	return nil
}

func (p *purger) cutPartitions(ctx context.Context) error {
	for _, partition := range p.partitions {
		if !partition.isPurged {
			continue
		}
		if err := cutPartition(ctx, p.client, partition.topic.Topic, partition.number, partition.cutAt); err != nil {
			return err
		}
	}
	return nil
}

// cutPartition deletes the records before an offset.
func cutPartition(ctx context.Context, client *kafkaread.Client, topic *kafkaread.Topic, partition int32, offset int64) error {
	var offsets kadm.Offsets
	offsets.AddOffset(topic.Name, partition, offset, -1)

	err := client.Retry(ctx, func() error {
		// The request names its topic without an id, so it would also cut a new topic of that name.
		if err := client.Refresh(ctx, topic); err != nil {
			return err
		}
		responses, err := kadm.NewClient(client.Client).DeleteRecords(ctx, offsets)
		if err != nil {
			return err
		}
		return responses.Error()
	})
	if errors.Is(err, kerr.OffsetOutOfRange) {
		if starts, _ := client.Offsets(ctx, topic, kafkaread.Start); starts != nil && starts[partition] >= offset {
			return nil // somebody else has cut further
		}
	}
	if err != nil {
		return fmt.Errorf("delete the records before %s/%d/%d: %w", topic.Name, partition, offset, err)
	}
	return nil
}
