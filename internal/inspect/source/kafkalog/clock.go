package kafkalog

import (
	"context"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// No request returns the time of a broker, and the local clock may be far from it. The newest heartbeat has that time,
// but only while some proxy is alive. So a reader that is in doubt waits for the next heartbeat.

// brokerClock keeps what such waits have shown, so that further searches need not wait again.
type brokerClock struct {
	mu    sync.Mutex
	ahead time.Duration // the brokers' clock minus the local clock

	lastEnd   heartbeatsEnd
	seenSince time.Time // when lastEnd was first seen
}

// heartbeatsEnd is the end of the heartbeats in an index.
type heartbeatsEnd struct {
	index  [16]byte
	offset int64
}

// isHeartbeatRecent reports whether the local clock agrees that a heartbeat was recent at a moment.
func (c *brokerClock) isHeartbeatRecent(heartbeat, moment time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := moment.Add(c.ahead).Sub(heartbeat)
	return -audittopic.HeartbeatEvery < age && age < audittopic.SilentAfter
}

// syncToHeartbeat measures the clock offset from a heartbeat that has just been stored.
func (c *brokerClock) syncToHeartbeat(heartbeat time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ahead = time.Until(heartbeat)
}

// unchangedSince returns since when the heartbeats are known to end where they did at a moment.
func (c *brokerClock) unchangedSince(end heartbeatsEnd, moment time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastEnd != end {
		c.lastEnd = end
		c.seenSince = moment
	}
	return c.seenSince
}

// estimateBrokerTime returns the brokers' time when an index was described. describedAt is that moment by the local
// clock, and newest is the time of the last heartbeat. If no proxy is alive, the true time may be later. It waits up to
// SilentAfter.
func (t *Topic) estimateBrokerTime(
	ctx context.Context,
	index *snapshot,
	describedAt, newest time.Time,
) (now time.Time, alive bool, err error) {
	const pollEvery = 200 * time.Millisecond
	if t.clock.isHeartbeatRecent(newest, describedAt) {
		return newest, true, nil
	}

	p := audittopic.HeartbeatPartition(index.partitionCount())
	end := index.end[p]
	since := t.clock.unchangedSince(heartbeatsEnd{index: index.id, offset: end}, describedAt)
	for {
		waited := time.Since(since)
		current := *index
		current.end, err = t.listOffsets(ctx, index, latest)
		if err != nil {
			return now, false, err
		}

		next, err := t.newCursor(&current, p, end, end+1).peek(ctx)
		if err != nil {
			return now, false, err
		}
		if next != nil {
			t.clock.syncToHeartbeat(next.Timestamp)
			return next.Timestamp, true, nil
		}
		if waited > audittopic.SilentAfter {
			return newest.Add(waited), false, nil
		}
		if err := contexts.Sleep(ctx, pollEvery); err != nil {
			return now, false, err
		}
	}
}
