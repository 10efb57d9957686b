package redrive

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// ErrSuperseded is why a record is not replayed to a compacted topic.
var ErrSuperseded = errors.New("the topic is compacted, and the key has a newer value or was deleted")

// keyVersions follows the keys of dead letters in a compacted target. Within a partition of the source, offsets say
// which value is newer. Elsewhere only timestamps can: in another topic, or after the topic has gained partitions.
type keyVersions struct {
	target  *targetTopic
	expires bool // retention removes records, too

	offsets map[uint64]int64            // by source partition and key: the latest source offset in the target; -1: none
	latest  map[uint64]timeAndPartition // by key

	since        time.Time       // when the oldest record to replay was written
	firstOffsets map[int32]int64 // lowest offset of the target's own records to replay
	scanned      partitionSpans  // nil: nothing was read yet
}

// timeAndPartition has a time in milliseconds and, in its lowest bits, a partition. One word saves a third of the
// memory.
type timeAndPartition int64

const partitionBits = 20

func newKeyVersions(t *targetTopic, expires bool) *keyVersions {
	return &keyVersions{
		target:       t,
		expires:      expires,
		offsets:      map[uint64]int64{},
		latest:       map[uint64]timeAndPartition{},
		firstOffsets: map[int32]int64{},
		since:        time.Now(),
	}
}

func hashRecordKey(key []byte) uint64 { return maphash.Bytes(indexSeeds[0], key) }

func hashPartitionAndKey(topicID string, partition int32, key []byte) uint64 {
	return hashRecordKey(key) ^ maphash.Comparable(indexSeeds[1], topicPartition{topic: topicID, partition: partition})
}

// sourceTopicIDAndTime returns the id of the record's topic, and when the record was written. Only for the target's own
// records can the time of the dead letter stand in, since offsets cover the time before it.
func (k *keyVersions) sourceTopicIDAndTime(dead *deadLetter) (topicID string, written time.Time) {
	topicID = dead.source.TopicID
	written = dead.Timestamp
	if topicID == "" && dead.Topic == k.target.name {
		topicID = k.target.id
	}
	if written.IsZero() && topicID == k.target.id {
		written = dead.Time
	}
	return topicID, written
}

// watchKey adds the key of a dead letter. It must not be called after scanNewTargetRecords.
func (k *keyVersions) watchKey(dead *deadLetter) {
	id, written := k.sourceTopicIDAndTime(dead)
	k.offsets[hashPartitionAndKey(id, dead.Partition, dead.record.Key)], k.latest[hashRecordKey(dead.record.Key)] = -1,
		0
	if written.Before(k.since) {
		k.since = written
	}
	if first, ok := k.firstOffsets[dead.Partition]; id == k.target.id && (!ok || dead.Offset < first) {
		k.firstOffsets[dead.Partition] = dead.Offset
	}
}

// scanNewTargetRecords reads what the target has gained.
func (k *keyVersions) scanNewTargetRecords(
	ctx context.Context,
	client *kafkaread.Client,
	progress func(done, total int64),
) error {
	if len(k.offsets) == 0 {
		return nil
	}

	current, err := listSpans(ctx, client, k.target.name)
	if err == nil && codec.UUID(current.singleTopic().ID).String() != k.target.id {
		return fmt.Errorf("topic %s: %w", k.target.name, kafkaread.ErrTopicDeleted)
	}

	if err == nil && k.scanned == nil {
		k.scanned, err = listSpansSince(ctx, client, k.target.name, k.since)
		for tp, s := range k.scanned {
			if first, ok := k.firstOffsets[tp.partition]; ok {
				s.next = min(s.next, first)
			}
		}
	}

	var ends []int64 // an open transaction hides everything after it, so the scan waits for its end
	if err == nil {
		ends, err = client.Offsets(ctx, current.singleTopic(), kafkaread.End)
	}

	if err == nil {
		for tp, s := range current {
			s.end = max(s.end, ends[tp.partition])
			if before := k.scanned[tp]; before != nil {
				s.next = max(s.next, before.next)
			}
		}
		k.scanned = current
		err = current.forEachRemainingRecord(ctx, client, k.updateLatestFromTargetRecord, progress)
	}

	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf(
			"%s is compacted, and its newer values cannot be read (allow Read on that topic, or add --overwrite)",
			k.target.name)
	}
	return err
}

func (k *keyVersions) updateLatestFromTargetRecord(r *kgo.Record) error {
	hash := hashRecordKey(r.Key)
	before, watched := k.latest[hash]
	if !watched {
		return nil
	}

	k.raiseLatestOffset(hashPartitionAndKey(k.target.id, r.Partition, r.Key), r.Offset)
	if info, _, _ := parseDeadLetterHeaders(r); info.ID != "" &&
		k.raiseLatestOffset(hashPartitionAndKey(info.TopicID.String(), info.Partition, r.Key), info.Offset) {
		return nil // a replayed record is as old as its original, whatever its timestamp says
	}

	k.latest[hash] = max(before, timeAndPartition(r.Timestamp.UnixMilli()<<partitionBits|int64(r.Partition)))
	return nil
}

func (k *keyVersions) raiseLatestOffset(key uint64, offset int64) (watched bool) {
	before, watched := k.offsets[key]
	if watched {
		k.offsets[key] = max(before, offset)
	}
	return watched
}

// checkSupersededElseMarkChosen reports whether replaying the record would undo a later value or a tombstone.
// chosenOffsetByKey has the offsets of the records that the same transaction replays, and gains this one.
func (k *keyVersions) checkSupersededElseMarkChosen(
	dead *deadLetter,
	chosenOffsetByKey map[uint64]int64,
) (isSuperseded bool) {
	id, written := k.sourceTopicIDAndTime(dead)
	key := hashPartitionAndKey(id, dead.Partition, dead.record.Key)
	isFromTarget := id == k.target.id
	latest := k.latest[hashRecordKey(dead.record.Key)]
	s := k.scanned[topicPartition{topic: k.target.name, partition: dead.Partition}]
	elsewhere := !isFromTarget || int32(latest&(1<<partitionBits-1)) != dead.Partition
	isMissingFromTarget := isFromTarget && s != nil && k.offsets[key] < dead.Offset

	wasCompactedAway := isMissingFromTarget && dead.Offset < s.end && (dead.Offset >= s.start || !k.expires)
	switch {
	case dead.Offset >= 0 && max(k.offsets[key], chosenOffsetByKey[key]) > dead.Offset:
		return true
	case latest != 0 && elsewhere && time.UnixMilli(int64(latest>>partitionBits)).After(written):
		return true
	case wasCompactedAway:
		return true // compaction has removed the record, and then its tombstone
	}

	chosenOffsetByKey[key] = dead.Offset
	return false
}
