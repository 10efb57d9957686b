package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// This file counts, names and remembers the offsets at which a source topic lacks the failed record.

var absenceErrors = [...]error{
	absenceNoRecord:  errors.New("a transaction marker, or an aborted or compacted record"),
	absenceExpired:   errors.New("the topic no longer has the record (retention)"),
	absenceRecreated: errors.New("the topic was recreated or truncated after the record failed"),
	absenceTimestamp: errors.New("the timestamp suggests that another record has this offset now"),
}

type absentKey struct {
	partition int32
	reason    absenceReason
}

func addRange[K comparable](sets map[K]*ranges.Set, key K, first, last int64) {
	if sets[key] == nil {
		sets[key] = new(ranges.Set)
	}
	sets[key].Set(first, last, true)
}

func (r *sourceReplayer) countAbsentRecord(ref sourceRecordRef, reason absenceReason) {
	// replayDeadLetters counts the dead letter, and replays the copy
	if _, state := r.lookupReferenceState(ref); state.payloadRank > 0 {
		r.fallbacks[ref.sourceRecord] = true
		r.result.Read--
		return
	}

	if r.wasReplayedWithoutID(ref, ref.checksum) {
		r.result.Duplicates++
		return
	}

	r.reportSkippedReference(ref, SkipGone)
	switch reason {
	case absenceNoRecord:
		r.result.NoRecord++
	case absenceRecreated:
		r.result.Skipped.Recreated++
	case absenceTimestamp:
		r.result.Skipped.Timestamp++
	case absenceExpired:
		reported := r.catalog.expired[topicPartition{topic: r.source.id, partition: ref.partition}]
		if reported != nil && reported.At(ref.offset, ref.offset).Value {
			r.result.KnownExpired++
			return
		}
		r.result.Skipped.Expired++
	}

	if ref.offset < math.MaxInt64 { // a forged dead letter can have an offset that no set can hold
		addRange(r.absent, absentKey{partition: ref.partition, reason: reason}, ref.offset, ref.offset)
	}
}

// reportAbsentRanges passes the skipped offsets to Options.Refused, as ranges.
func (r *sourceReplayer) reportAbsentRanges() {
	if r.Refused == nil {
		return
	}

	keys := slices.SortedFunc(maps.Keys(r.absent), func(a, b absentKey) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.reason, b.reason))
	})
	for _, key := range keys {
		for offsets := range r.absent[key].All() {
			name := fmt.Sprintf("%s/%d/%d", r.Reread, key.partition, offsets.First)
			if offsets.Last > offsets.First {
				name += fmt.Sprintf("-%d", offsets.Last)
			}
			r.Refused(name, absenceErrors[key.reason])
		}
	}
}

// saveAbsentRangesToHistory writes absent offsets to the history. A scheduled run then fails only once for an expired
// record, and a report stops asking for the replay of a marker.
func (r *sourceReplayer) saveAbsentRangesToHistory(ctx context.Context) error {
	var entries []history.Entry
	for key, skipped := range r.absent {
		var kind history.Kind
		switch {
		case key.reason == absenceExpired && len(r.payloadFilter.terms) == 0: // or the run was about other records
			kind = history.Expired
		case key.reason == absenceNoRecord && len(r.Records) > 0:
			kind = history.NoRecord
		default:
			continue
		}

		for offsets := range skipped.All() {
			entry := history.Entry{
				Kind:      kind,
				Topic:     r.Reread,
				TopicID:   r.source.id,
				Partition: key.partition,
				Offset:    offsets.First,
				Value:     offsets.Size(),
			}
			entries = append(entries, entry)
		}
	}

	return r.saveHistoryEntries(ctx, entries)
}
