package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// ErrNoIndex means that the index does not exist, or that this user may not read it.
var ErrNoIndex = errors.New("the index cannot be read")

// heartbeatFetchBytes is large, because heartbeats come one by one, and so hardly compress.
const heartbeatFetchBytes = 2 << 20

// IndexEntryCollector takes the entries of an index.
type IndexEntryCollector interface {
	AddEntry(e audittopic.Entry, stored time.Time)
	// HasUnknownRelease reports whether the older start events are needed, too.
	HasUnknownRelease() bool
}

// LivenessScan says what ReadLiveness has read.
type LivenessScan struct {
	Now, Since time.Time // by the brokers' clock
	Offline    string    // names the partitions that cannot be read; silence then says nothing
	Notes      []string  // about records that were skipped

	index [16]byte
	ends  []int64 // up to which the index was read; nil if a partition was offline
}

// ReadLiveness reads the signs of life and the statuses of the last period. It reads no line of the log, so its cost
// does not depend on the traffic. If no proxy seems alive, it waits up to audittopic.SilentAfter for a heartbeat.
func (t *Topic) ReadLiveness(
	ctx context.Context,
	period time.Duration,
	collector IndexEntryCollector,
) (LivenessScan, error) {
	return t.ReadLivenessAfter(ctx, LivenessScan{}, period, collector)
}

// ReadLivenessAfter is ReadLiveness without the entries that an earlier call has given to the same reader.
func (t *Topic) ReadLivenessAfter(
	ctx context.Context,
	earlier LivenessScan,
	period time.Duration,
	collector IndexEntryCollector,
) (LivenessScan, error) {
	log, err := t.takeSnapshot(ctx, t.Name)
	if err != nil {
		return LivenessScan{}, err
	}

	queriedAt := time.Now()
	index, err := t.takeSnapshot(ctx, t.Name+audittopic.IndexSuffix)
	if IsTopicMissing(err) || errors.Is(err, kerr.TopicAuthorizationFailed) {
		return LivenessScan{}, fmt.Errorf("%w: %w", ErrNoIndex, err)
	} else if err != nil {
		return LivenessScan{}, err
	}

	now, err := t.brokerTimeOfSnapshot(ctx, index, queriedAt)
	if err != nil {
		return LivenessScan{}, err
	}

	scan := LivenessScan{Now: now, Since: now.Add(-period)}
	startOffsets, err := t.offsetsAt(ctx, index, scan.Since.Add(-2*audittopic.StatusEvery))
	if err != nil {
		return LivenessScan{}, err
	}

	continues := earlier.index == index.id && len(earlier.ends) == len(startOffsets)
	if continues {
		startOffsets = earlier.ends
	}

	var skipped Skipped
	add := func(r *kgo.Record) { collector.AddEntry(skipped.decodeIndexEntry(r), r.Timestamp) }
	for p := range audittopic.HeartbeatPartition(index.partitionCount()) + 1 {
		entries := t.newCursor(index, p, startOffsets[p], math.MaxInt64)
		entries.maxBytes = heartbeatFetchBytes
		if err := entries.forEachRecord(ctx, add); err != nil {
			return LivenessScan{}, err
		}
	}

	if collector.HasUnknownRelease() && !continues {
		err = t.newCursor(index, audittopic.CommonPartition, 0, startOffsets[audittopic.CommonPartition]).
			forEachRecord(ctx, add)
	}

	scan.Offline = describeOfflinePartitions(log, index)
	if scan.Offline == "" {
		scan.index, scan.ends = index.id, index.end
	}

	scan.Notes = skipped.Notes()
	if continues && len(scan.Notes) == 0 {
		scan.Notes = earlier.Notes
	}
	return scan, err
}

// brokerTimeOfSnapshot returns the brokers' time when an index was described. If no proxy is alive, it uses the local
// clock.
func (t *Topic) brokerTimeOfSnapshot(ctx context.Context, index *snapshot, queriedAt time.Time) (time.Time, error) {
	p := audittopic.HeartbeatPartition(index.partitionCount())
	newest, err := t.newCursor(index, p, index.end[p]-1, math.MaxInt64).peek(ctx)
	if err != nil || newest == nil {
		return queriedAt, err
	}

	now, alive, err := t.estimateBrokerTime(ctx, index, queriedAt, newest.Timestamp)
	switch {
	case !alive:
		return times.Later(now, queriedAt), err
	case now.Equal(newest.Timestamp): // the local clock agrees, and is more exact
		return times.Later(now, queriedAt), nil
	}
	return now.Add(-time.Since(queriedAt)), nil // the wait must not count as silence
}
