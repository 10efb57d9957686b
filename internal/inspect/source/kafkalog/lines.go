package kafkalog

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

// Coverage says what the lines of a period leave open.
type Coverage struct {
	// End is the time up to which the running proxies have sent their lines. It is zero if there are no heartbeats.
	End time.Time
	// Expired is the time until which lines of the period may have expired, or zero.
	Expired time.Time
	Silent  []Silent
	// Killed has the runs that a later one has replaced. They were silent in between.
	Killed  []Killed
	Offline string   // names the partitions that could not be read; End and Silent are not known then
	Notes   []string // about records that were skipped, and about the index
}

// Killed is a run that has ended without a stop.
type Killed struct {
	Silent
	Replaced time.Time // the first heartbeat of the next run
}

// Lines calls visit once for each audit line that was stored in a period, with the partitions merged by time. A zero until
// means now. A line is valid only during the call.
func (t *Topic) Lines(ctx context.Context, since, until time.Time, visit func(line []byte)) (Coverage, error) {
	var c Coverage
	// A heartbeat promises the lines before it, so the end of the index must be the earlier one.
	asked := time.Now()
	index, indexErr := t.snapshot(ctx, t.Name+audittopic.IndexSuffix)
	log, err := t.snapshot(ctx, t.Name)
	if err != nil {
		return c, err
	}
	first, err := t.narrow(ctx, log, since, until)
	if err != nil {
		return c, err
	}
	if c.Expired, err = t.expiredAfter(ctx, log, first, since); err != nil {
		return c, err
	}
	f := newFilter()
	err = t.merge(ctx, log, first, func(r *kgo.Record) {
		if line := f.line(r); line != nil {
			visit(line)
		}
	})
	if err != nil {
		return c, err
	}
	c.Notes = f.Notes()
	if indexErr == nil && offline(log, index) == "" {
		indexErr = t.readHeartbeats(ctx, &c, index, since, until, asked)
	}
	c.Offline = offline(log, index)
	if indexErr != nil {
		c.Notes = append(c.Notes, "without the index, proxies that have fallen silent are not noticed: "+indexErr.Error())
	}
	return c, nil
}

// narrow ends a snapshot at until, unless that is zero, and returns the first offsets at since.
func (t *Topic) narrow(ctx context.Context, s *snapshot, since, until time.Time) (first []int64, err error) {
	if !until.IsZero() {
		end, err := t.offsetsAt(ctx, s, until)
		if err != nil {
			return nil, err
		}
		for p := range s.end {
			s.end[p] = min(s.end[p], end[p])
		}
	}
	return t.offsetsAt(ctx, s, since)
}

// expiredAfter returns the time until which records may have expired, if that is after since.
func (t *Topic) expiredAfter(ctx context.Context, s *snapshot, first []int64, since time.Time) (until time.Time, err error) {
	for p := range s.partitions() {
		if s.start[p] == 0 || first[p] > s.start[p] { // it has lost nothing, or still has older records
			continue
		}
		oldest, err := t.cursor(s, p, s.start[p], s.start[p]+1).peek(ctx)
		if err != nil {
			return until, err
		}
		if oldest != nil {
			until = later(until, oldest.Timestamp)
		}
	}
	if until.IsZero() {
		return until, nil
	}
	// In a quiet partition, the first record may be much younger than the last one that expired.
	limits, _ := kafkaclient.Configs(ctx, t.client, kmsg.ConfigResourceTypeTopic, s.name, "retention.ms", "retention.bytes") // optional
	ms, err := strconv.ParseInt(limits["retention.ms"], 10, 64)
	if err == nil && ms > 0 && limits["retention.bytes"] == "-1" {
		until = time.UnixMilli(min(until.UnixMilli(), time.Now().UnixMilli()-ms))
	}
	if !until.After(since) {
		return time.Time{}, nil
	}
	return until, nil
}

// readHeartbeats sets the end of a period by the brokers' clock, and the proxies that were silent in it. asked is when the
// index was described, by the reader's clock.
func (t *Topic) readHeartbeats(ctx context.Context, c *Coverage, index *snapshot, since, until, asked time.Time) error {
	present := *index
	present.end = slices.Clone(index.end)
	first, err := t.narrow(ctx, index, since, until)
	if err != nil {
		return err
	}
	var end time.Time
	heard := map[string]Silent{}
	ended := map[string]bool{}
	replaced := map[string]time.Time{}
	p := audittopic.HeartbeatPartition(index.partitions())
	err = t.cursor(index, p, first[p], index.end[p]).each(ctx, func(r *kgo.Record) {
		e := new(Skipped).entry(r)
		if e.Kind != audittopic.KindHeartbeat {
			return
		}
		end = later(end, r.Timestamp)
		heard[e.Stream] = Silent{Stream: e.Stream, Groups: e.Groups, Heard: r.Timestamp}
		ended[e.Stream] = ended[e.Stream] || e.Stopped
		if !ended[e.Replaces] {
			replaced[e.Replaces] = r.Timestamp
		}
		ended[e.Replaces] = true
	})
	if err == nil && !until.IsZero() {
		c.Silent, err = t.silentBefore(ctx, index, since, ended)
	}
	if err != nil || end.IsZero() {
		return err
	}
	running := slices.ContainsFunc(slices.Collect(maps.Keys(heard)), func(id string) bool { return !ended[id] })
	switch {
	case index.end[p] < present.end[p]: // a later heartbeat proves that the period is over
		end = until
	case running:
		if end, _, err = t.brokerTime(ctx, &present, asked, end); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(heard)) {
		if !ended[id] && end.Sub(heard[id].Heard) > audittopic.SilentAfter {
			c.Silent = append(c.Silent, heard[id])
		}
		if at, isKilled := replaced[id]; isKilled {
			c.Killed = append(c.Killed, Killed{heard[id], at})
		}
	}
	c.End = end
	return nil
}
