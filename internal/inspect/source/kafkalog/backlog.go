package kafkalog

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// clockMargin is how far the clock of a proxy may be ahead of the brokers', without a reader missing its first lines
// after a time.
const clockMargin = 5 * time.Minute

// Selection chooses the old events with which a follower begins.
type Selection struct {
	Match func(line []byte) bool // it must check the time of the event, too
	Last  int                    // how many of the matching lines; negative: all
	Since time.Time              // Match accepts no earlier event; may be zero
	// Revised reports whether Match would now accept a line that it has refused, since the last call. It may be nil.
	Revised func() bool
}

// readBacklog sends the old events.
func (f *follower) readBacklog(ctx context.Context, snap *snapshot) error {
	add := func(r *kgo.Record) { f.addRecordToBatch(ctx, r) }
	if f.Select == nil {
		startOffsets := slices.Clone(snap.end)
		for p := range startOffsets {
			startOffsets[p] -= f.Backlog
		}
		return f.topic.readMergedByTime(ctx, snap, startOffsets, add)
	}

	startOffsets, err := f.topic.offsetsAt(ctx, snap, f.Select.Since.Add(-clockMargin))
	if err != nil {
		return err
	}
	if f.Select.Last < 0 {
		return f.topic.readMergedByTime(ctx, snap, startOffsets, add)
	}

	matches, err := f.findLastMatches(ctx, snap, startOffsets)
	if err == nil && f.Select.Revised != nil && f.Select.Revised() {
		counted := f.Skipped // the second search reads the same records
		matches, err = f.findLastMatches(ctx, snap, startOffsets)
		f.Skipped = counted
	}

	for _, r := range matches {
		add(r)
	}
	return err
}

// unreadRange is the part of a partition that a backward search has not read yet.
type unreadRange struct {
	partition  int32
	first, end int64
	step       int64     // how many offsets to read next
	newest     time.Time // no record of it is later; zero before the first read
}

// findLastMatches returns the last matching records, oldest first. It reads backwards, always in the partition with the
// newest unread records, until these are older than enough matches.
func (f *follower) findLastMatches(ctx context.Context, snap *snapshot, startOffsets []int64) ([]*kgo.Record, error) {
	const minStep, maxStep = 256, 16 << 10
	var parts []*unreadRange
	for p := range snap.partitionCount() {
		parts = append(parts, &unreadRange{
			partition: p,
			first:     max(startOffsets[p], snap.start[p]),
			end:       snap.end[p],
			step:      minStep,
		})
	}

	var matches []*kgo.Record
	for f.Select.Last > 0 {
		parts = slices.DeleteFunc(parts, func(u *unreadRange) bool {
			tooOld := len(matches) == f.Select.Last && !u.newest.IsZero() && u.newest.Before(matches[0].Timestamp)
			return tooOld || u.end <= u.first
		})
		if len(parts) == 0 {
			break
		}

		next := max(slices.IndexFunc(parts, func(u *unreadRange) bool { return u.newest.IsZero() }), 0)
		u := parts[next]
		if !u.newest.IsZero() {
			u = slices.MaxFunc(parts, func(a, b *unreadRange) int { return a.newest.Compare(b.newest) })
		}

		more, err := f.searchPreviousChunk(ctx, snap, u)
		if err != nil {
			return nil, err
		}

		u.step = min(2*u.step, maxStep)
		if len(more) > 0 {
			matches = lastDistinctRecords(append(matches, more...), f.Select.Last)
		}
	}

	return matches, nil
}

// searchPreviousChunk returns the matches among the last unread records of a partition.
func (f *follower) searchPreviousChunk(
	ctx context.Context,
	snap *snapshot,
	u *unreadRange,
) (matches []*kgo.Record, err error) {
	from := max(u.end-u.step, u.first)
	var oldest time.Time
	err = f.topic.newCursor(snap, u.partition, from, u.end).forEachRecord(ctx, func(r *kgo.Record) {
		oldest = cmp.Or(oldest, r.Timestamp)
		f.newest = times.Later(f.newest, r.Timestamp)
		line := bytes.TrimSpace(r.Value)
		if _, kind := audittopic.ReadHeader(line); kind != audittopic.Current {
			f.eventIfNew(r) // counts it
		} else if f.Select.Match(line) {
			// The copy lets go of the whole batch.
			matches = append(matches, &kgo.Record{
				Topic:     r.Topic,
				Partition: r.Partition,
				Offset:    r.Offset,
				Timestamp: r.Timestamp,
				Value:     bytes.Clone(line),
			})
		}
	})

	u.end = from
	u.newest = cmp.Or(oldest, u.newest)
	return matches, err
}

// lastDistinctRecords returns the last n records by time. Of a line that a proxy has sent again, it keeps the first
// copy.
func lastDistinctRecords(records []*kgo.Record, n int) []*kgo.Record {
	slices.SortFunc(records, func(a, b *kgo.Record) int {
		return cmp.Or(a.Timestamp.Compare(b.Timestamp), cmp.Compare(a.Partition, b.Partition),
			cmp.Compare(a.Offset, b.Offset))
	})

	seen := make(map[eventID]bool, len(records))
	records = slices.DeleteFunc(records, func(r *kgo.Record) bool {
		h, _ := audittopic.ReadHeader(r.Value)
		id := eventID{stream: h.StreamID(), seq: h.Seq}
		repeated := seen[id]
		seen[id] = true
		return repeated
	})
	return records[max(len(records)-n, 0):]
}
