package kafkalog

import (
	"context"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

// Visited describes what Records has read.
type Visited struct {
	TopicID    string
	Older      int64  // offsets from before the time
	Unreadable int    // batches that could not be decoded
	Offline    string // names the partitions that could not be read
}

// Records calls visit for each record since a time, one partition after the other. It works for any topic.
func (t *Topic) Records(ctx context.Context, since time.Time, visit func(*kgo.Record)) (Visited, error) {
	const maxBytes = 1 << 20 // other records compress less than audit events
	snap, err := t.takeSnapshot(ctx, t.Name)
	if err != nil {
		return Visited{}, err
	}

	startOffsets, err := t.offsetsAt(ctx, snap, since)
	if err != nil {
		return Visited{}, err
	}

	v := Visited{TopicID: audittopic.FormatTopicID(snap.id)}
	var cursors []*cursor // all at once, so that the progress has its total
	for p := range snap.partitionCount() {
		v.Older += max(startOffsets[p]-snap.start[p], 0)
		cursors = append(cursors, t.newCursor(snap, p, startOffsets[p], math.MaxInt64))
	}

	for _, c := range cursors {
		c.maxBytes = maxBytes
		if err := c.forEachRecord(ctx, visit); err != nil {
			return v, err
		}
		v.Unreadable += c.unreadable
	}

	v.Offline = describeOfflinePartitions(snap)
	return v, nil
}
