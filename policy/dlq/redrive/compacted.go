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
	target  *target
	expires bool // retention removes records, too

	offsets map[uint64]int64     // by source partition and key: the latest source offset in the target; -1: none
	latest  map[uint64]timestamp // by key

	since time.Time       // when the oldest record to replay was written
	first map[int32]int64 // lowest offset of the target's own records to replay
	read  positions       // nil: nothing was read yet
}

// timestamp has a time in milliseconds and, in its lowest bits, a partition. One word saves a third of the memory.
type timestamp int64

const partitionBits = 20

func newKeyVersions(t *target, expires bool) *keyVersions {
	return &keyVersions{target: t, expires: expires, offsets: map[uint64]int64{}, latest: map[uint64]timestamp{}, first: map[int32]int64{}, since: time.Now()}
}

func keyHash(key []byte) uint64 { return maphash.Bytes(indexSeeds[0], key) }

func versionKey(topicID string, partition int32, key []byte) uint64 {
	return keyHash(key) ^ maphash.Comparable(indexSeeds[1], place{topicID, partition})
}

// origin returns the id of the record's topic, and when the record was written. Only for the target's own records can
// the time of the dead letter stand in, since offsets cover the time before it.
func (k *keyVersions) origin(l *deadLetter) (topicID string, written time.Time) {
	topicID = l.source.TopicID
	written = l.Timestamp
	if topicID == "" && l.Topic == k.target.name {
		topicID = k.target.id
	}
	if written.IsZero() && topicID == k.target.id {
		written = l.Time
	}
	return topicID, written
}

// watch adds the key of a dead letter. It must not be called after scanNewTargetRecords.
func (k *keyVersions) watch(l *deadLetter) {
	id, written := k.origin(l)
	k.offsets[versionKey(id, l.Partition, l.record.Key)], k.latest[keyHash(l.record.Key)] = -1, 0
	if written.Before(k.since) {
		k.since = written
	}
	if first, ok := k.first[l.Partition]; id == k.target.id && (!ok || l.Offset < first) {
		k.first[l.Partition] = l.Offset
	}
}

// update reads what the target has gained.
func (k *keyVersions) update(ctx context.Context, client *kafkaread.Client, progress func(done, total int64)) error {
	if len(k.offsets) == 0 {
		return nil
	}
	now, err := spans(ctx, client, k.target.name, nil)
	if err == nil && codec.UUID(now.topic().ID).String() != k.target.id {
		return fmt.Errorf("topic %s: %w", k.target.name, kafkaread.ErrTopicDeleted)
	}
	if err == nil && k.read == nil {
		k.read, err = spansSince(ctx, client, k.target.name, k.since)
		for at, s := range k.read {
			if first, ok := k.first[at.partition]; ok {
				s.next = min(s.next, first)
			}
		}
	}
	var ends []int64 // an open transaction hides everything after it, so the scan waits for its end
	if err == nil {
		ends, err = client.Offsets(ctx, now.topic(), kafkaread.End)
	}
	if err == nil {
		for at, s := range now {
			s.end = max(s.end, ends[at.partition])
			if before := k.read[at]; before != nil {
				s.next = max(s.next, before.next)
			}
		}
		k.read = now
		err = now.scan(ctx, client, k.add, progress)
	}
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("%s is compacted, and its newer values cannot be read (allow Read on that topic, or add --overwrite)", k.target.name)
	}
	return err
}

func (k *keyVersions) add(r *kgo.Record) error {
	hash := keyHash(r.Key)
	before, watched := k.latest[hash]
	if !watched {
		return nil
	}
	k.raise(versionKey(k.target.id, r.Partition, r.Key), r.Offset)
	if info, _, _ := infoOf(r); info.ID != "" && k.raise(versionKey(info.TopicID.String(), info.Partition, r.Key), info.Offset) {
		return nil // a replayed record is as old as its original, whatever its timestamp says
	}
	k.latest[hash] = max(before, timestamp(r.Timestamp.UnixMilli()<<partitionBits|int64(r.Partition)))
	return nil
}

func (k *keyVersions) raise(key uint64, offset int64) (watched bool) {
	before, watched := k.offsets[key]
	if watched {
		k.offsets[key] = max(before, offset)
	}
	return watched
}

// superseded reports whether replaying the record would undo a later value or a tombstone. chosen has the offsets of the records that the same transaction replays, and gains this one.
func (k *keyVersions) superseded(l *deadLetter, chosen map[uint64]int64) bool {
	id, written := k.origin(l)
	key := versionKey(id, l.Partition, l.record.Key)
	own := id == k.target.id
	latest := k.latest[keyHash(l.record.Key)]
	s := k.read[place{k.target.name, l.Partition}]
	elsewhere := !own || int32(latest&(1<<partitionBits-1)) != l.Partition
	isMissingFromTarget := own && s != nil && k.offsets[key] < l.Offset
	wasCompactedAway := isMissingFromTarget && l.Offset < s.end && (l.Offset >= s.start || !k.expires)
	switch {
	case l.Offset >= 0 && max(k.offsets[key], chosen[key]) > l.Offset:
		return true
	case latest != 0 && elsewhere && time.UnixMilli(int64(latest>>partitionBits)).After(written):
		return true
	case wasCompactedAway:
		return true // compaction has removed the record, and then its tombstone
	}
	chosen[key] = l.Offset
	return false
}
