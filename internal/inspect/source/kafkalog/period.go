package kafkalog

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// Coverage says what the lines of a period leave open.
type Coverage struct {
	// End is the time up to which the running proxies have sent their events. It is zero if there are no heartbeats.
	End time.Time
	// Expired is the time until which lines of the period may have expired, or zero.
	Expired time.Time
	Silent  []Silent
	// Killed has the runs that a later one has replaced. They were silent in between.
	Killed  []Killed
	RunsErr error    // why some may be missing from both
	Offline string   // names the partitions that could not be read; End and Silent are not known then
	Notes   []string // about records that were skipped, and about the index
}

// Killed is a run that has ended without a stop.
type Killed struct {
	Silent
	Replaced time.Time // the first heartbeat of the next run
}

// Lines calls visit once for each audit event that was stored in a period, with the partitions merged by time. A zero
// until means now. A line is valid only during the call.
func (t *Topic) Lines(ctx context.Context, since, until time.Time, visit func(line []byte)) (Coverage, error) {
	var c Coverage
	// A heartbeat promises the lines before it, so the end of the index must be the earlier one.
	queriedAt := time.Now()
	index, indexErr := t.takeSnapshot(ctx, t.Name+audittopic.IndexSuffix)

	log, err := t.takeSnapshot(ctx, t.Name)
	if err != nil {
		return c, err
	}

	startOffsets, err := t.narrowSnapshotToPeriod(ctx, log, since, until)
	if err != nil {
		return c, err
	}
	if c.Expired, err = t.retentionDeletedUntilInPeriod(ctx, log, startOffsets, since); err != nil {
		return c, err
	}

	f := newDeduplicator()
	err = t.readMergedByTime(ctx, log, startOffsets, func(r *kgo.Record) {
		if line := f.eventIfNew(r); line != nil {
			visit(line)
		}
	})
	if err != nil {
		return c, err
	}

	c.Notes = f.Notes()
	if indexErr == nil && describeOfflinePartitions(log, index) == "" {
		indexErr = t.fillCoverageFromHeartbeats(ctx, &c, index, since, until, queriedAt)
	}

	c.Offline = describeOfflinePartitions(log, index)
	if indexErr != nil {
		c.Notes = append(c.Notes,
			"without the index, proxies that have fallen silent are not noticed: "+indexErr.Error())
	}
	return c, nil
}

// narrowSnapshotToPeriod ends a snapshot at until, unless that is zero, and returns the first offsets at since.
func (t *Topic) narrowSnapshotToPeriod(
	ctx context.Context,
	snap *snapshot,
	since, until time.Time,
) (startOffsets []int64, err error) {
	if !until.IsZero() {
		end, err := t.offsetsAt(ctx, snap, until)
		if err != nil {
			return nil, err
		}
		for p := range snap.end {
			snap.end[p] = min(snap.end[p], end[p])
		}
	}
	return t.offsetsAt(ctx, snap, since)
}

// retentionDeletedUntilInPeriod returns the time until which records may have expired, if that is after since.
func (t *Topic) retentionDeletedUntilInPeriod(
	ctx context.Context,
	snap *snapshot,
	startOffsets []int64,
	since time.Time,
) (until time.Time, err error) {
	for p := range snap.partitionCount() {
		if snap.start[p] == 0 || startOffsets[p] > snap.start[p] { // it has lost nothing, or still has older records
			continue
		}
		oldest, err := t.newCursor(snap, p, snap.start[p], snap.start[p]+1).peek(ctx)
		if err != nil {
			return until, err
		}
		if oldest != nil {
			until = times.Later(until, oldest.Timestamp)
		}
	}

	if until.IsZero() {
		return until, nil
	}

	// In a quiet partition, the first record may be much younger than the last one that expired.
	// optional
	limits, _ := kafkaclient.Configs(ctx, t.client, kmsg.ConfigResourceTypeTopic, snap.name, "retention.ms",
		"retention.bytes")
	ms, err := strconv.ParseInt(limits["retention.ms"], 10, 64)
	if err == nil && ms > 0 && limits["retention.bytes"] == "-1" {
		until = time.UnixMilli(min(until.UnixMilli(), time.Now().UnixMilli()-ms))
	}
	if !until.After(since) {
		return time.Time{}, nil
	}

	return until, nil
}

// fillCoverageFromHeartbeats sets the end of a period by the brokers' clock, and the proxies that were silent in it.
// queriedAt is when the index was described, by the reader's clock.
func (t *Topic) fillCoverageFromHeartbeats(
	ctx context.Context,
	c *Coverage,
	index *snapshot,
	since, until, queriedAt time.Time,
) error {
	present := *index
	present.end = slices.Clone(index.end)
	from := since
	// a proxy that fell silent before a past period may only have lost the audit topic, and have gone on serving
	if !since.IsZero() && !until.IsZero() {
		from = since.Add(-silenceLookBack)
	}

	all, err := t.readProxyRuns(ctx, index, from, until)
	if err != nil {
		return err
	}

	c.RunsErr = all.Err()
	runs := slices.SortedFunc(all.All(), func(a, b *roster.Run) int { return strings.Compare(a.Stream, b.Stream) })
	runs = slices.DeleteFunc(runs, func(r *roster.Run) bool { return r.LastHeartbeatAt.IsZero() })
	var end time.Time
	running := false

	for _, r := range runs {
		if !r.LastHeartbeatAt.Before(since) {
			end = times.Later(end, r.LastHeartbeatAt)
			running = running || !r.HasEnded() || r.AwaitsRecovery()
		}
	}

	switch p := audittopic.HeartbeatPartition(index.partitionCount()); {
	case end.IsZero():
	case index.end[p] < present.end[p]: // a later heartbeat proves that the period is over
		end = until
	case running:
		if end, _, err = t.estimateBrokerTime(ctx, &present, queriedAt, end); err != nil {
			return err
		}
	}

	replicas := all.Replicas()
	heard := func(r *roster.Run) Silent {
		return Silent{Stream: r.Stream, Groups: replicas.Groups(r), Heard: r.LastHeartbeatAt}
	}
	for _, r := range runs {
		if isUnresponsiveInPeriod(r, since, end) {
			c.Silent = append(c.Silent, heard(r))
		}
		if !r.ReplacedAt.Before(since) && !r.ReplacedAt.IsZero() && !r.Stopped {
			c.Killed = append(c.Killed, Killed{Silent: heard(r), Replaced: r.ReplacedAt})
		}
	}

	c.End = end
	return nil
}

// isUnresponsiveInPeriod reports whether the last events of a run may be missing from a period. end is zero if that has
// no heartbeats.
func isUnresponsiveInPeriod(r *roster.Run, since, end time.Time) bool {
	if r.LastHeartbeatAt.Before(since) {
		return !r.HasEnded()
	}
	return r.IsUnresponsive(end, time.Time{}) ||
		(r.AwaitsRecovery() && end.Sub(r.LastHeartbeatAt) > audittopic.SilentAfter)
}

// silenceLookBack bounds the heartbeats that are read for a past period, and the time for which a vanished pod casts
// doubt.
const silenceLookBack = time.Hour

// readProxyRuns returns the runs of a period, and narrows the index to it. It also reads the control events: a last
// heartbeat is tried only once, but a stop or a start event reaches the topic even through the next run.
func (t *Topic) readProxyRuns(ctx context.Context, index *snapshot, since, until time.Time) (*roster.Runs, error) {
	startOffsets, err := t.narrowSnapshotToPeriod(ctx, index, since, until)
	if err != nil {
		return nil, err
	}

	var runs roster.Runs
	// A run repeats the same heartbeat, and an hour of a large fleet has millions.
	const distinctHeartbeats, usualSize = 1 << 14, 2 << 10
	decoded, _ := simplelru.NewLRU[string, audittopic.Entry](distinctHeartbeats, nil) // the size is valid

	add := func(r *kgo.Record) {
		e, repeated := decoded.Get(string(r.Value))
		if !repeated {
			e = new(Skipped).decodeIndexEntry(r)
		}
		if e.Kind == audittopic.KindHeartbeat && !repeated && len(r.Value) <= usualSize {
			decoded.Add(string(r.Value), e)
		}

		// The heartbeats of a run with many groups name none of them.
		namesMore := e.Kind == audittopic.KindStatus && runs.Find(e.Stream).Groups() == nil
		if e.Kind == audittopic.KindHeartbeat || e.Kind == audittopic.KindControl || namesMore {
			runs.AddEntry(e, r.Timestamp)
		}
	}

	for p := range audittopic.HeartbeatPartition(index.partitionCount()) + 1 {
		if err := t.newCursor(index, p, startOffsets[p], index.end[p]).forEachRecord(ctx, add); err != nil {
			return nil, err
		}
	}
	return &runs, nil
}
