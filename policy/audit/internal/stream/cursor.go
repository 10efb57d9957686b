package stream

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// CursorConfig describes the capacity of one sink.
type CursorConfig struct {
	Name        string
	Backlog     *journal.Backlog // nil: lines wait only in memory; the cursor closes it
	MemoryBytes int64            // room in addition to the capacity of the backlog
	// Remote says that the sink is not expected to take lines at once. They go to the backlog immediately, and count as
	// written there.
	Remote       bool
	Ephemeral    bool        // backlog and journal are deleted with the pod
	Report       func(error) // gets the failures of the sink; must not wait
	Recovered    func(error) // gets the news that they are over; may be nil, and must not wait
	BacklogBytes prometheus.Gauge
	Fill         prometheus.Gauge // the part of the capacity that is in use
}

// Cursor is the position of one sink in the stream, with the lines that it has not taken yet. The oldest of them are in
// the backlog, and the others in memory. The sink's goroutine uses the exported methods.
type Cursor struct {
	stream *Stream
	index  int
	cfg    CursorConfig
	intake sinkInbox
	wake   chan struct{} // one token

	createdAt time.Time

	// These are written with mu, and may be read without it.
	waitingEvents atomic.Uint64
	backlogBytes  atomic.Int64
	memoryBytes   atomic.Int64
	failing       atomic.Bool
	waitingSince  atomic.Int64 // health.lastProgressAt as the time since createdAt, or notWaiting

	// mu guards the rest. The sequencer adds lines and persists them; the sink's goroutine removes them. Neither calls
	// the sink while it holds mu.
	mu            sync.Mutex
	stored        []*lineChunk // in the backlog
	memory        []*lineChunk // the counted ones come first
	waitingBytes  int64        // bytes in both
	consumedBytes int64        // bytes that have left both
	flushedSeq    uint64       // the last line that the sink was given, or has lost
	sentGrants    []fair.Grant // the sequencer returns them to the quota
	backlogErr    error        // why the last lines could not be stored
	closed        bool
	loss          sinkLoss
	health        sinkHealth
}

func newCursor(s *Stream, index int, cfg CursorConfig) *Cursor {
	c := &Cursor{stream: s, index: index, cfg: cfg, intake: sinkInbox{sink: cfg.Name}, wake: make(chan struct{}, 1)}
	c.intake.quota.Limit = c.capacityBytes()
	c.createdAt = time.Now()
	c.health.lastProgressAt = c.createdAt

	if cfg.Backlog != nil {
		// The lines of earlier runs return their capacity piece by piece, like the lines of this run.
		earlier := fair.Owner{Connection: "earlier runs", Confirmed: true}
		for _, part := range cfg.Backlog.CompressedExtents() {
			if part.Text > 0 {
				c.stored = append(c.stored, &lineChunk{
					size:       part.Text,
					compressed: true,
					grants:     []fair.Grant{c.intake.quota.Charge(earlier, part.Disk)},
				})
				c.waitingBytes += part.Text
			}
		}

		for c.waitingBytes < cfg.Backlog.Waiting() {
			size := min(chunkSize, cfg.Backlog.Waiting()-c.waitingBytes)
			c.stored = append(c.stored, &lineChunk{
				size:   size,
				grants: []fair.Grant{c.intake.quota.Charge(earlier, size)},
			})
			c.waitingBytes += size
		}
		c.compressBacklogSegment() // an older release may have left it full of plain lines
	}

	c.updateSizeGauges()
	return c
}

// Woken returns a channel that gets a token when there are new lines.
func (c *Cursor) Woken() <-chan struct{} { return c.wake }

// WakeSink makes the sink's goroutine look for work. Any goroutine may call it.
func (c *Cursor) WakeSink() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Waiting returns the size of the lines that the sink has not taken.
func (c *Cursor) Waiting() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waitingBytes
}

// Peek copies the next lines to buf, which must be longer than any line. It returns none if none wait.
func (c *Cursor) Peek(buf []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil
	}

	for len(c.stored) > 0 {
		lines, damage := c.cfg.Backlog.Peek(buf)
		if damage == nil {
			return lines
		}
		c.skipDamagedBacklog(damage)
	}
	return c.peekMemory(0, buf)
}

// peekMemory copies the lines that follow the first skip bytes in memory. The caller holds c.mu.
func (c *Cursor) peekMemory(skip int64, buf []byte) []byte {
	n := 0
	for i := 0; i < len(c.memory) && n < len(buf); i++ {
		skipped := min(skip, c.memory[i].size)
		skip -= skipped
		n += copy(buf[n:], c.memory[i].unsentLines()[skipped:])
	}
	return buf[:bytes.LastIndexByte(buf[:n], '\n')+1]
}

// PeekFrom is Peek for a second reader, which removes nothing. position is 0, or what the last call has returned. Any
// goroutine may call it.
func (c *Cursor) PeekFrom(position int64, buf []byte) (lines []byte, next int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, position
	}

	skip := max(position-c.consumedBytes, 0)
	stored := c.waitingBytes - c.memoryBytes.Load()
	for skip < stored {
		lines, damage := c.cfg.Backlog.PeekAfter(skip, buf)
		if damage == nil {
			return lines, c.consumedBytes + skip + int64(len(lines))
		}
		skip += damage.Bytes
	}

	lines = c.peekMemory(skip-stored, buf)
	return lines, c.consumedBytes + skip + int64(len(lines))
}

// Stalled reports whether lines wait for a sink that fails, or has taken none within timeout. Any goroutine may call
// it.
func (c *Cursor) Stalled(timeout time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waitingBytes > 0 && (c.health.err != nil || time.Since(c.health.lastProgressAt) > timeout)
}

const notWaiting = math.MinInt64

// WaitTime returns for how long lines have waited without the sink taking any. Any goroutine may call it. Unlike
// Stalled, it also returns while the disk of the backlog hangs.
func (c *Cursor) WaitTime() time.Duration {
	since := c.waitingSince.Load()
	if since == notWaiting {
		return 0
	}
	return time.Since(c.createdAt) - time.Duration(since)
}

// publishWaitTime updates WaitTime. The caller holds c.mu.
func (c *Cursor) publishWaitTime() {
	if c.waitingBytes == 0 {
		c.waitingSince.Store(notWaiting)
		return
	}
	c.waitingSince.Store(int64(c.health.lastProgressAt.Sub(c.createdAt)))
}

// Advance says that the sink has the first n bytes of what Peek has returned. They must be whole lines.
func (c *Cursor) Advance(n int) {
	c.mu.Lock()
	if c.closed || n == 0 {
		c.mu.Unlock()
		return
	}

	c.discardOldestBytes(int64(n))
	c.health.recordSuccess()
	c.publishWaitTime()
	if c.waitingBytes == 0 {
		c.health.failure = nil
	}

	c.reportRecovery()
	c.loss.progressed = true
	c.failing.Store(false)
	c.saveLossRecord()
	safe := c.lastPersistedSeq()
	c.mu.Unlock()

	c.stream.checkpoint.advancePersistedSeq(c.index, safe)
	c.stream.counts.recomputeStats()
}

// discardOldestBytes removes the oldest n bytes. They may have moved to the backlog since the sink read them. The
// caller holds c.mu.
func (c *Cursor) discardOldestBytes(n int64) {
	c.waitingBytes -= n
	c.consumedBytes += n
	for n > 0 && len(c.stored) > 0 {
		first := c.stored[0]
		size := min(n, first.size)
		if err := c.cfg.Backlog.Discard(size); err != nil {
			c.stream.cfg.Report(err)
		}
		n -= size
		first.size -= size
		if first.size == 0 {
			c.stored = c.freeFirstChunk(c.stored)
		}
	}

	for n > 0 {
		first := c.memory[0]
		size := min(n, first.size)
		n -= size
		first.size -= size
		c.memoryBytes.Add(-size)
		if first.size == 0 {
			c.loss.changed = c.loss.changed || first.inLossRecord
			c.memory = c.freeFirstChunk(c.memory)
		}
	}

	c.updateSizeGauges()
}

// freeFirstChunk removes the first chunk of a list. The caller holds c.mu.
func (c *Cursor) freeFirstChunk(chunks []*lineChunk) []*lineChunk {
	first := chunks[0]
	first.freeText()
	first.eraseSavedGaps(c.stream.cfg.Journal)
	c.waitingEvents.Add(-first.events)
	c.sentGrants = append(c.sentGrants, first.grants...)
	chunks[0] = nil
	return chunks[1:]
}

// Failing reports whether the last attempt to write to the sink has failed.
func (c *Cursor) Failing() bool { return c.failing.Load() }

// Fail says that the sink cannot be written. Its lines go on waiting.
func (c *Cursor) Fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.health.err = err
	c.health.failure = err
	c.failing.Store(true)
	c.reportFailureThrottled(err)
}

// Refuse counts lines as lost that the sink will never take. Call it before the Advance that passes them.
func (c *Cursor) Refuse(lines []byte, cause error) {
	var refused tally.Tally
	refused.AddLines(lines, c.stream.cfg.ID)
	c.stream.Dropped(refused.Events())
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.recordLoss(&refused, cause)
	}
}

// skipDamagedBacklog passes a damaged part of the backlog. It counts all events of the chunks in that part, so it may
// count too many. Of an earlier run's lines it can only say that some are lost. The caller holds c.mu.
func (c *Cursor) skipDamagedBacklog(damage *journal.Damage) {
	if !damage.Torn {
		var lost tally.Tally
		for i, size := 0, int64(0); i < len(c.stored) && size < damage.Bytes; i++ {
			c.stored[i].addToLossTally(&lost)
			c.stored[i].tally.Reset()
			c.stored[i].reportedLosses.Reset()
			size += c.stored[i].size
		}
		c.stream.Dropped(lost.Events())
		c.recordLoss(&lost, fmt.Errorf("%d bytes of lines are lost: %w", damage.Bytes, damage.Err))
	}

	c.discardOldestBytes(damage.Bytes)
}

func (c *Cursor) updateSizeGauges() {
	backlog := c.waitingBytes
	if !c.cfg.Remote {
		backlog -= c.memoryBytes.Load()
	}
	c.backlogBytes.Store(backlog)
	c.publishWaitTime()
	c.cfg.BacklogBytes.Set(float64(backlog))
	if c.waitingBytes == 0 { // an idle sequencer does not return the capacity
		c.cfg.Fill.Set(0)
	}
}

// Close closes the backlog. Its error says what was not written, and what becomes of it. Stream.PersistUnsent must come
// first. A write that still hangs has no effect on the cursor afterwards. copied says that standard output has the
// waiting lines.
func (c *Cursor) Close(copied bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	err := c.unwrittenLinesError(copied)
	if c.cfg.Backlog != nil {
		err = errors.Join(err, c.cfg.Backlog.Close())
	}
	return err
}

// unwrittenLinesError describes the lines that still wait. The caller holds c.mu.
func (c *Cursor) unwrittenLinesError(copied bool) error {
	var errs []error
	stored := c.waitingBytes - c.memoryBytes.Load()
	if copied && c.waitingBytes > 0 {
		errs = append(errs,
			fmt.Errorf("%d bytes of audit events were not sent, and were copied to standard output", c.waitingBytes))
	} else if stored > 0 && c.cfg.Backlog.IsDurable() && c.cfg.Ephemeral {
		errs = append(errs,
			fmt.Errorf("%d bytes of audit events were not sent, and are lost with the pod, unless only this container restarts",
				stored))
	} else if stored > 0 && c.cfg.Backlog.IsDurable() {
		errs = append(errs, fmt.Errorf("%d bytes of audit events were not sent, and wait in %s for the next start",
			stored, c.cfg.Backlog.Path()))
	} else if stored > 0 {
		errs = append(errs,
			fmt.Errorf("%d bytes of audit events were not sent, and are lost with %s", stored, c.cfg.Backlog.Path()))
	}

	lost := c.tallyLostOnCrash()
	noted := c.stream.cfg.Journal.IsEntryDurable(c.loss.journalEntry)
	if lost.Events() > 0 && noted && c.cfg.Ephemeral {
		errs = append(errs,
			fmt.Errorf("%s not written; a gap event reports the loss only if this container restarts in the same pod",
				english.Count(lost.Events(), "event")))
	} else if lost.Events() > 0 && noted {
		errs = append(errs,
			fmt.Errorf("%s not written; the next start writes a gap event", english.Count(lost.Events(), "event")))
	} else if lost.Events() > 0 {
		errs = append(errs,
			fmt.Errorf("%s not written, and lost because there is no journal that can be written",
				english.Count(lost.Events(), "event")))
	}

	if len(errs) == 0 {
		return nil
	}
	if c.waitingBytes == 0 {
		return fmt.Errorf("%w: %s", errors.Join(errs...), c.loss.detail)
	}
	return fmt.Errorf("%w: %w", errors.Join(errs...), c.health.stallCause())
}
