package kafkalog

import (
	"bytes"
	"context"
	"math"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditdigest"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

// Scan calls visit for each record that was stored since a time, with the partitions merged by time. The lines that a
// visited digest covers are visited too, unless they are from before complete: partitions expire at different moments.
// complete is zero if the scan began at the first record that the topic ever had.
func (t *Topic) Scan(ctx context.Context, since time.Time, visit func(*kgo.Record)) (complete time.Time, err error) {
	s, err := t.snapshot(ctx, t.Name)
	if err != nil {
		return complete, err
	}
	first, err := t.offsetsAt(ctx, s, since)
	if err != nil {
		return complete, err
	}
	// The ends of partitions are not from one instant. So lines are read up to later ends than digests.
	digestsEnd := s.end
	if s.end, err = t.offsets(ctx, s, latest); err != nil {
		return complete, err
	}
	if complete, err = t.expiredUntil(ctx, s, 0, s.partitions()-1); err != nil {
		return complete, err
	}
	return later(complete, since), t.merge(ctx, s, first, func(r *kgo.Record) {
		if r.Value = bytes.TrimSpace(r.Value); r.Offset < digestsEnd[r.Partition] || !auditdigest.In(r.Value) {
			visit(r)
		}
	})
}

func (t *Topic) cursors(s *snapshot, first []int64) (all []*cursor) {
	for p := range s.partitions() {
		all = append(all, t.cursor(s, p, first[p], math.MaxInt64))
	}
	return all
}

// merge reads all partitions from the given offsets, oldest record first.
func (t *Topic) merge(ctx context.Context, s *snapshot, first []int64, visit func(*kgo.Record)) error {
	cursors := t.cursors(s, first)
	for {
		var oldest *cursor
		for _, c := range cursors {
			if r, err := c.peek(ctx); err != nil {
				return err
			} else if r != nil && (oldest == nil || r.Timestamp.Before(oldest.records[0].Timestamp)) {
				oldest = c
			}
		}
		if oldest == nil {
			return nil
		}
		visit(oldest.records[0])
		oldest.records = oldest.records[1:]
	}
}

// expiredUntil returns the time until which records of the partitions first to last may have expired, or zero if none has.
func (t *Topic) expiredUntil(ctx context.Context, s *snapshot, first, last int32) (until time.Time, err error) {
	for p := first; p <= min(last, s.partitions()-1); p++ {
		start := s.start[p]
		if start == 0 {
			continue
		}
		r, err := t.cursor(s, p, start, start+1).peek(ctx)
		if err != nil {
			return until, err
		}
		at := time.Now()
		if r != nil {
			at = r.Timestamp
		}
		until = later(until, at)
	}
	if until.IsZero() {
		return until, nil
	}
	// In a quiet partition, the first record may be much younger than the last one that expired.
	limits, _ := kafkaclient.Configs(ctx, t.client, kmsg.ConfigResourceTypeTopic, s.name, "retention.ms", "retention.bytes") // optional
	if ms, err := strconv.ParseInt(limits["retention.ms"], 10, 64); err == nil && ms > 0 && limits["retention.bytes"] == "-1" {
		until = time.UnixMilli(max(min(until.UnixMilli(), time.Now().UnixMilli()-ms), 1))
	}
	return until, nil
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
