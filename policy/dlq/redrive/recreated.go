package redrive

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// A recreated topic has other records at the same offsets. This file matches references with the history's replays
// where one side has no topic id, so that the index cannot decide.

// ambiguousReplay is a replay from the offset of a reference, which may have been another record's.
type ambiguousReplay struct {
	checksum   uint32
	isOldTopic bool  // it has the id of an earlier topic; otherwise it has no id
	replayedAt int64 // milliseconds since 1970
}

func (s sourceRecord) withoutChecksum() sourceRecord {
	s.checksum = 0
	return s
}

// applyOrDeferHistoryEntry applies an entry of the history, unless only the source record can show whether the entry is
// about it.
func (r *sourceReplayer) applyOrDeferHistoryEntry(entry *history.Entry) {
	isInScope := entry.Kind == history.Replayed && (r.scope == "" || entry.Group == r.scope)
	isSameRoute := entry.Topic == r.Reread && entry.Target == cmp.Or(r.To, r.Reread)
	if !isInScope || !isSameRoute || entry.TopicID == r.source.id {
		r.applyHistoryEntry(entry)
		return
	}

	anyIdentity := history.Entry{
		Topic:     entry.Topic,
		Partition: entry.Partition,
		Offset:    entry.Offset,
		Target:    entry.Target,
	}
	_, state, isWanted := r.index.lookupState(&anyIdentity)
	if !isWanted {
		return
	}
	position := sourceRecord{partition: entry.Partition, offset: entry.Offset}
	replay := ambiguousReplay{checksum: entry.Checksum, isOldTopic: entry.TopicID != "", replayedAt: entry.Value}
	r.ambiguous[position] = append(r.ambiguous[position], replay)

	needsRecord := entry.TopicID == "" && entry.Checksum != 0 && state.checksum == 0
	if !needsRecord {
		r.applyHistoryEntry(entry)
	}
}

// wasReplayedFromOldTopic reports whether a reference without an identity was handled before its topic was recreated.
func (r *sourceReplayer) wasReplayedFromOldTopic(ref sourceRecordRef) bool {
	if ref.origin.Value().topicID != "" || ref.checksum != 0 || ref.failedAt <= 0 {
		return false
	}
	return slices.ContainsFunc(r.ambiguous[ref.withoutChecksum()], func(replay ambiguousReplay) bool {
		return replay.isOldTopic && replay.replayedAt >= ref.failedAt
	})
}

// wasReplayedWithoutID reports whether another tool's dead letter has replayed a record. If the record is gone, so that
// its checksum is unknown, any replay since its failure counts.
func (r *sourceReplayer) wasReplayedWithoutID(ref sourceRecordRef, checksum uint32) bool {
	return slices.ContainsFunc(r.ambiguous[ref.withoutChecksum()], func(replay ambiguousReplay) bool {
		isSameRecord := replay.checksum == checksum || (checksum == 0 && replay.replayedAt >= ref.failedAt)
		return !replay.isOldTopic && isSameRecord
	})
}
