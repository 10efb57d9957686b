package kafkalog

import (
	"bytes"
	"container/heap"
	"context"
	"errors"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// The fetches of all partitions share mergeBytes, because each keeps its records until they are merged.
const (
	mergeBytes    = 768 << 10
	minFetchBytes = 16 << 10
)

var endOfTime = time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC)

// Expiry says what the partitions of a topic have lost from their starts.
type Expiry struct {
	Records int64     // how many records are gone
	Until   time.Time // none of them was stored later; zero if none is gone
}

// View is a topic and its index up to one moment. It can be read more than once. Only one goroutine may use it.
type View struct {
	Taken  time.Time
	Expiry Expiry
	// NoIndex says why the index cannot be read. It is nil if it can.
	NoIndex error
	// OnExpiry is called if records expire before Scan reaches them. Expiry is up to date then. It may be nil.
	OnExpiry func()

	topic      *Topic
	log, index *snapshot
	digestsEnd []int64
}

// View records where the topic and its index end. Whatever the index or a digest in the view says about earlier events
// holds for the view, although the ends of partitions are not from one instant: it looks at the index first, then at
// the ends for digests, and then at those for all other events.
func (t *Topic) View(ctx context.Context) (*View, error) {
	v := &View{topic: t, Taken: time.Now()}
	var err error
	v.index, err = t.takeSnapshot(ctx, t.Name+audittopic.IndexSuffix)
	if IsTopicMissing(err) || errors.Is(err, kerr.TopicAuthorizationFailed) {
		v.NoIndex = err
	} else if err != nil {
		return nil, err
	}

	v.log, err = t.takeSnapshot(ctx, t.Name)
	if err != nil {
		return nil, err
	}

	v.digestsEnd = v.log.end
	v.log.end, err = t.listOffsets(ctx, v.log, latest)
	if err != nil {
		return nil, err
	}
	return v, v.measureRetentionLoss(ctx)
}

// Offline names the partitions that could not be read so far, or is empty.
func (v *View) Offline() string { return describeOfflinePartitions(v.log, v.index) }

func (v *View) measureRetentionLoss(ctx context.Context) error {
	until, err := v.topic.retentionDeletedUntil(ctx, v.log, 0, v.log.partitionCount()-1)
	v.Expiry = Expiry{Until: until}
	for p, start := range v.log.start {
		v.Expiry.Records += start
		if start > 0 && start >= v.log.end[p] { // nothing shows how young its records were, and no clock can
			v.Expiry.Until = endOfTime
		}
	}
	return err
}

// Entries calls visit for the index's copies of control events, and for the heartbeats since a time.
func (v *View) Entries(ctx context.Context, since time.Time, visit func(audittopic.Entry, *kgo.Record)) error {
	if v.NoIndex != nil {
		return nil
	}

	startOffsets, err := v.topic.offsetsAt(ctx, v.index, since)
	if err != nil {
		return err
	}

	for p := int32(0); p <= audittopic.HeartbeatPartition(v.index.partitionCount()); p++ {
		from := startOffsets[p]
		if p == audittopic.CommonPartition {
			from = 0
		}

		err := v.topic.newCursor(v.index, p, from, math.MaxInt64).forEachRecord(ctx, func(r *kgo.Record) {
			e := new(Skipped).decodeIndexEntry(r)
			if e.Kind == audittopic.KindControl || e.Kind == audittopic.KindHeartbeat {
				visit(e, r)
			}
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// Now returns when the view was taken, by the brokers' clock. newest is the time of its last heartbeat. If that looks
// old, either no proxy is alive or the local clock is ahead, so Now waits for the next heartbeat.
func (v *View) Now(ctx context.Context, newest time.Time) (time.Time, error) {
	const maxClockError = 25 * time.Hour // a wrong time zone, or a day
	if age := v.Taken.Sub(newest); age < audittopic.SilentAfter || age > maxClockError {
		return times.Later(v.Taken, newest), nil
	}
	now, alive, err := v.topic.estimateBrokerTime(ctx, v.index, v.Taken, newest)
	if err != nil || !alive {
		return v.Taken, err
	}
	return now, nil
}

// HasBefore reports whether the topic has records that were stored before a time.
func (v *View) HasBefore(ctx context.Context, at time.Time) (bool, error) {
	startOffsets, err := v.topic.offsetsAt(ctx, v.log, at)
	if err != nil {
		return false, err
	}
	for p, offset := range startOffsets {
		if min(offset, v.log.end[p]) > v.log.start[p] {
			return true, nil
		}
	}
	return false, nil
}

// Scan calls visit for each record that was stored from a time on and before another, oldest first. A zero time is no
// limit. It stops at the first error of visit.
func (v *View) Scan(ctx context.Context, from, before time.Time, visit func(*kgo.Record) error) error {
	startOffsets, err := v.topic.offsetsAt(ctx, v.log, from)
	if err != nil {
		return err
	}

	end := v.log.end
	if !before.IsZero() {
		end, err = v.topic.offsetsAt(ctx, v.log, before)
		if err != nil {
			return err
		}
	}
	return v.readMergedByTime(ctx, startOffsets, end, visit)
}

// readMergedByTime reads all partitions from the given offsets, oldest record first.
func (t *Topic) readMergedByTime(
	ctx context.Context,
	snap *snapshot,
	startOffsets []int64,
	visit func(*kgo.Record),
) error {
	v := &View{topic: t, log: snap, digestsEnd: snap.end}
	return v.readMergedByTime(ctx, startOffsets, snap.end, func(r *kgo.Record) error {
		visit(r)
		return nil
	})
}

func (v *View) readMergedByTime(ctx context.Context, startOffsets, end []int64, visit func(*kgo.Record) error) error {
	var waiting cursorHeap
	for p, offset := range startOffsets {
		c := v.topic.newCursor(v.log, int32(p), offset, end[p])
		c.maxBytes = min(max(mergeBytes/v.log.partitionCount(), minFetchBytes), fetchBytes)
		more, err := v.prefetchNextRecord(ctx, c)
		if err != nil {
			return err
		}
		if more {
			heap.Push(&waiting, c)
		}
	}

	for len(waiting) > 0 {
		c := waiting[0]
		r := c.records[0]
		c.records = c.records[1:]

		r.Value = bytes.TrimSpace(r.Value)
		if r.Offset < v.digestsEnd[r.Partition] || !auditdigest.HasDigest(r.Value) {
			if err := visit(r); err != nil {
				return err
			}
		}

		more, err := v.prefetchNextRecord(ctx, c)
		switch {
		case err != nil:
			return err
		case more:
			heap.Fix(&waiting, 0)
		default:
			heap.Pop(&waiting)
		}
	}

	return nil
}

// prefetchNextRecord makes a cursor's next record ready, and reports whether there is one. It notices if records were
// skipped because they have expired.
func (v *View) prefetchNextRecord(ctx context.Context, c *cursor) (more bool, err error) {
	before := c.expired
	r, err := c.peek(ctx)
	if err != nil || c.expired == before || v.OnExpiry == nil {
		return r != nil, err
	}

	v.log.start, err = v.topic.listOffsets(ctx, v.log, earliest)
	if err != nil {
		return false, err
	}
	if err := v.measureRetentionLoss(ctx); err != nil {
		return false, err
	}

	v.OnExpiry()
	return r != nil, nil
}

// cursorHeap is a heap of cursors that each have a record. It implements heap.Interface.
type cursorHeap []*cursor

// Len implements heap.Interface.
func (h cursorHeap) Len() int { return len(h) }

// Swap implements heap.Interface.
func (h cursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *cursorHeap) Push(c any) { *h = append(*h, c.(*cursor)) }

// Less puts the cursor with the oldest record first.
func (h cursorHeap) Less(i, j int) bool {
	return h[i].records[0].Timestamp.Before(h[j].records[0].Timestamp)
}

// Pop implements heap.Interface.
func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
