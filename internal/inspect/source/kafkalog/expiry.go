package kafkalog

import (
	"context"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
)

// retentionDeletedUntil returns the time until which records of the partitions first to last may have expired, or zero
// if none has. It goes by the first record that each partition still has. The settings of the topic say nothing about
// the past.
func (t *Topic) retentionDeletedUntil(
	ctx context.Context,
	snap *snapshot,
	firstPartition, lastPartition int32,
) (until time.Time, err error) {
	for p := firstPartition; p <= min(lastPartition, snap.partitionCount()-1); p++ {
		start := snap.start[p]
		if start == 0 {
			continue
		}

		r, err := t.newCursor(snap, p, start, start+1).peek(ctx)
		if err != nil {
			return until, err
		}

		at := time.Now()
		if r != nil {
			at = r.Timestamp
		}
		until = times.Later(until, at)
	}

	return until, nil
}
