package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

const (
	// sourceFetchBytes is the size of a fetch that is likely to cover several references.
	sourceFetchBytes = 384 << 10
	// maxReadAheadGap is the distance up to which reading on to the next reference is cheaper than another request.
	maxReadAheadGap = 1000
	// producerClockSkew is how much newer than its own failure a record may seem.
	producerClockSkew = 5 * time.Second
)

// absenceReason says why a source topic does not have the record of a reference.
type absenceReason uint8

const (
	absenceNone absenceReason = iota
	absenceNoRecord
	absenceExpired
	absenceRecreated
	absenceTimestamp
)

// sourceTopic reads single records from Options.Reread.
type sourceTopic struct {
	client           *kafkaread.Client
	topic            *kafkaread.Topic
	id               string
	starts, ends     []int64 // by partition
	ignoreTimestamps bool
}

func openSourceTopic(ctx context.Context, client *kafkaread.Client, name string) (*sourceTopic, error) {
	topic, err := client.Describe(ctx, name)
	if err != nil {
		return nil, err
	}

	s := &sourceTopic{client: client, topic: topic, id: codec.UUID(topic.ID).String()}
	s.starts, err = client.Offsets(ctx, topic, kafkaread.Start)
	if err != nil {
		return nil, err
	}
	s.ends, err = client.Offsets(ctx, topic, kafkaread.End)
	return s, err
}

// explainSourceError hides the causes whose usual remedies are about dead-letter topics.
func explainSourceError(topic string, err error) error {
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("--reread %s: %v (allow Read on that topic)", topic, err)
	case IsTopicMissing(err):
		return fmt.Errorf("--reread %s: %v (name an existing source topic)", topic, err)
	}
	return fmt.Errorf("--reread %s: %w", topic, err)
}

// hasReachedOffset reports whether the partition had grown past an offset when the run began.
func (s *sourceTopic) hasReachedOffset(partition int32, offset int64) bool {
	return int(partition) < len(s.ends) && offset < s.ends[partition]
}

// sourceReader reads the records of sorted references.
type sourceReader struct {
	*sourceTopic
	unread []sourceRecordRef

	partition int32
	cursor    *kafkaread.Cursor // nil before the first fetch
	fetched   []*kgo.Record     // the records before cursor.Next that are not passed yet
}

// readNext takes the first unread reference, and returns its record, or why the topic does not have that record.
func (r *sourceReader) readNext(ctx context.Context) (sourceRecordRef, *kgo.Record, absenceReason, error) {
	ref := r.unread[0]
	r.unread = r.unread[1:]
	switch {
	case cmp.Or(ref.origin.Value().topicID, r.id) != r.id, !r.hasReachedOffset(ref.partition, ref.offset):
		return ref, nil, absenceRecreated, nil
	case ref.offset < r.starts[ref.partition]:
		return ref, nil, absenceExpired, nil
	}

	if r.cursor == nil || r.partition != ref.partition || ref.offset >= r.cursor.Next {
		if err := r.fetchFrom(ctx, ref); err != nil {
			return ref, nil, absenceNone, explainSourceError(r.topic.Name, err)
		}
	}
	for len(r.fetched) > 0 && r.fetched[0].Offset < ref.offset {
		r.fetched = r.fetched[1:]
	}

	// A fetch returns the next record if the requested record is gone.
	switch {
	case len(r.fetched) > 0 && r.fetched[0].Offset == ref.offset:
		return ref, r.fetched[0], r.reasonRecordDiffersFromRef(ref, r.fetched[0]), nil
	case ref.offset < r.starts[ref.partition]:
		return ref, nil, absenceExpired, nil
	}
	return ref, nil, absenceNoRecord, nil
}

// fetchFrom moves the cursor past a reference. An empty response does not move a cursor, so it never counts as proof
// that a record is gone.
func (r *sourceReader) fetchFrom(ctx context.Context, ref sourceRecordRef) (err error) {
	if r.cursor == nil || r.partition != ref.partition {
		r.partition = ref.partition
		r.cursor = newReadCommittedCursor(r.client, r.topic, ref.partition, ref.offset, ref.offset)
		r.cursor.MaxBytes = sourceFetchBytes
	}

	r.cursor.Next = ref.offset
	r.cursor.Expired = 0
	if ref.offset >= r.cursor.End {
		r.cursor.End = min(r.lastNearOffset(ref), r.ends[ref.partition]-1) + 1
	}

	r.fetched = nil // frees the previous response
	r.fetched, err = r.cursor.Read(ctx)
	switch {
	case err != nil:
		return err
	case r.cursor.Next <= ref.offset:
		return fmt.Errorf("partition %d now ends before offset %d: run the command again", ref.partition, ref.offset)
	case r.cursor.Expired > 0:
		r.starts, err = r.client.Offsets(ctx, r.topic, kafkaread.Start)
	}

	return err
}

// lastNearOffset returns the offset of the last reference that follows ref without a large gap.
func (r *sourceReader) lastNearOffset(ref sourceRecordRef) int64 {
	last := ref.offset
	for _, next := range r.unread {
		if next.partition != ref.partition || next.offset-last > maxReadAheadGap {
			break
		}
		last = next.offset
	}
	return last
}

// reasonRecordDiffersFromRef compares a record with all that its reference knows. Even under one topic id, an unclean
// leader election can give an offset to another record.
func (s *sourceTopic) reasonRecordDiffersFromRef(ref sourceRecordRef, rec *kgo.Record) absenceReason {
	timestamp := rec.Timestamp.UnixMilli()
	switch {
	case ref.checksum != 0:
		if ref.checksum != checksumKeyAndValue(rec.Key, rec.Value) {
			return absenceRecreated
		}
	case s.ignoreTimestamps:
	case ref.timestamp > 0:
		if ref.timestamp != timestamp {
			return absenceTimestamp
		}
	case ref.origin.Value().topicID == "" && ref.failedBefore(rec):
		return absenceTimestamp
	}

	return absenceNone
}
