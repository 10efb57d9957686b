package stream

import (
	"errors"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// A line in memory is not safe: only its record in the journal would survive a crash, and the next run would write it
// to all sinks, also to those that have it. So lines that a sink has not taken soon are persisted. They go to the
// backlog, or, if that has no room, a loss record in the journal counts them.
const (
	persistAfter = 100 * time.Millisecond
	// starvedAtBytes is the size of waiting lines from which the sequencer lets the sink's goroutine run.
	starvedAtBytes = 8 * chunkSize
	// fallbackBytes is the least capacity in memory while the backlog cannot be written.
	fallbackBytes = 4 << 20
)

// flushInbox takes the lines and losses from the intake, up to the line seq, and persists what is due. It reports
// whether the sink seems to lack only the processor.
func (c *Cursor) flushInbox(seq uint64, now time.Time) (sinkLacksCPU bool) {
	in := &c.intake
	fresh := len(in.chunks) > 0

	c.mu.Lock()
	if c.waitingBytes == 0 {
		c.health.lastProgressAt = now
	}

	for _, next := range in.chunks {
		next.addedAt = now
		c.pushMemoryChunk(next)
	}

	clear(in.chunks)
	in.chunks = in.chunks[:0]
	if in.lost.FirstSeq != 0 {
		c.recordLoss(&in.lost, c.noCapacityError())
		in.lost.Reset()
	}

	c.flushedSeq = seq

	unsafeBytes, since := c.unpersistedBytes()
	mustPersist := c.cfg.Remote || unsafeBytes > c.stream.cfg.UnsafeBytes || now.Sub(since) >= persistAfter
	if unsafeBytes > 0 && mustPersist {
		c.moveToBacklogOrCountAtRisk()
	}

	c.saveLossRecord()
	c.reportIfStalled(now)
	c.updateSizeGauges()
	c.releaseSentCapacity()
	in.quota.Limit = c.capacityBytes()
	c.cfg.Fill.Set(min(float64(in.quota.Used())/float64(max(in.quota.Limit, 1)), 1))
	in.blocked = c.isBlocked(now)
	safe := c.lastPersistedSeq()
	worksButLags := c.waitingBytes > min(starvedAtBytes, in.quota.Limit/16) &&
		now.Sub(c.health.lastProgressAt) < persistAfter
	sinkLacksCPU = fresh && !c.cfg.Remote && worksButLags
	c.mu.Unlock()

	if fresh {
		c.WakeSink()
	}

	c.stream.checkpoint.advancePersistedSeq(c.index, safe)
	return sinkLacksCPU
}

// releaseSentCapacity frees the capacity of the lines that are sent. Only the sequencer calls it, with c.mu.
func (c *Cursor) releaseSentCapacity() {
	for _, grant := range c.sentGrants {
		c.intake.quota.Return(grant)
	}
	c.sentGrants = c.sentGrants[:0]
}

// pushMemoryChunk adds a chunk. Small ones are joined while the sink is behind, or each would keep a whole buffer. The
// caller holds c.mu.
func (c *Cursor) pushMemoryChunk(next *lineChunk) {
	c.waitingBytes += next.size
	c.memoryBytes.Add(next.size)
	c.waitingEvents.Add(next.events)
	if n := len(c.memory); n > 1 && len(c.memory[n-1].text)+len(next.text) <= chunkSize {
		last := c.memory[n-1]
		last.appendChunk(next)
		c.loss.changed = c.loss.changed || last.inLossRecord
		return
	}
	c.memory = append(c.memory, next)
}

// unpersistedBytes returns the size of the lines that are not persisted, and since when the oldest of them waits. The
// caller holds c.mu.
func (c *Cursor) unpersistedBytes() (bytes int64, since time.Time) {
	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].inLossRecord; i-- {
		bytes += c.memory[i].size
		since = c.memory[i].addedAt
	}
	return bytes, since
}

// lastPersistedSeq returns the last line up to which all are written, in the backlog, or in the loss record. The caller
// holds c.mu.
func (c *Cursor) lastPersistedSeq() uint64 {
	safe := c.flushedSeq
	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].inLossRecord; i-- {
		safe = c.memory[i].tally.FirstSeq - 1
	}
	return safe
}

// moveToBacklogOrCountAtRisk moves lines from memory to the backlog, and counts the rest. The caller holds c.mu, and
// calls saveLossRecord.
func (c *Cursor) moveToBacklogOrCountAtRisk() {
	for c.cfg.Backlog != nil && len(c.memory) > 0 {
		first := c.memory[0]
		c.backlogErr = c.cfg.Backlog.Append(first.unsentLines())
		if c.backlogErr != nil {
			if !errors.Is(c.backlogErr, journal.ErrFull) {
				c.stream.cfg.Report(c.backlogErr)
			}
			break
		}

		c.memory[0] = nil
		c.memory = c.memory[1:]
		c.markChunkInBacklog(first)
		c.compressBacklogSegment()
	}

	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].inLossRecord; i-- {
		c.memory[i].recountUnsentEvents(c.stream.cfg.ID)
		c.memory[i].inLossRecord = true
		c.loss.changed = true
	}
}

// markChunkInBacklog records that a chunk is in the backlog now. The caller holds c.mu.
func (c *Cursor) markChunkInBacklog(next *lineChunk) {
	c.loss.changed = c.loss.changed || next.inLossRecord
	c.memoryBytes.Add(-next.size)
	next.freeText()
	next.eraseSavedGaps(c.stream.cfg.Journal)

	if c.cfg.Remote {
		c.waitingEvents.Add(-next.events)
		next.events = 0
	}
	if n := len(c.stored); n > 1 && !c.stored[n-1].compressed && c.stored[n-1].size+next.size <= chunkSize {
		c.stored[n-1].appendChunk(next)
		return
	}
	c.stored = append(c.stored, next)
}

// compressBacklogSegment lets the backlog compress a segment, and frees the capacity that this saves. The segment's
// chunks become one, so that memory does not grow with the text. Only the sequencer calls it, with c.mu.
func (c *Cursor) compressBacklogSegment() {
	done, err := c.cfg.Backlog.Compress()
	if err != nil {
		c.stream.cfg.Report(err)
	}
	if !done {
		return
	}

	var latest journal.Extent
	var text int64
	for _, latest = range c.cfg.Backlog.CompressedExtents() {
		text += latest.Text
	}

	// A chunk that reaches into the next segment is left for that one.
	joined := &lineChunk{compressed: true}
	first := 0
	end := 0
	for ; end < len(c.stored) && c.stored[end].size <= text; end++ {
		text -= c.stored[end].size
		if c.stored[end].compressed {
			first++
		} else {
			joined.appendChunk(c.stored[end])
		}
	}

	if first < end {
		joined.grants = c.intake.quota.Shrink(joined.grants, float64(latest.Disk)/float64(latest.Text))
		c.stored = slices.Replace(c.stored, first, end, joined)
	}
}

func (c *Cursor) persistAllUnsent() {
	c.mu.Lock()
	c.moveToBacklogOrCountAtRisk()
	if len(c.memory) > 0 {
		c.memory[0].recountUnsentEvents(c.stream.cfg.ID)
		c.loss.changed = true
	}
	c.saveLossRecord()
	c.updateSizeGauges()
	safe := c.lastPersistedSeq()
	c.mu.Unlock()
	c.stream.checkpoint.advancePersistedSeq(c.index, safe)
}

// capacityBytes returns how many bytes of lines may wait. The caller holds c.mu.
func (c *Cursor) capacityBytes() int64 {
	switch {
	case c.cfg.Backlog == nil:
		return c.cfg.MemoryBytes
	case c.backlogErr != nil && !errors.Is(c.backlogErr, journal.ErrFull):
		return c.cfg.Backlog.WaitingOnDisk() + max(c.cfg.MemoryBytes, fallbackBytes)
	}
	limit := c.cfg.Backlog.Limit()
	return limit - limit/32 + c.cfg.MemoryBytes // the rest is for starts and stops
}

// hasPendingWork reports whether there are lines to persist, or a loss to report.
func (c *Cursor) hasPendingWork() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	unsafeBytes, _ := c.unpersistedBytes()
	return unsafeBytes > 0 || (c.loss.pending && c.loss.progressed)
}

// repairBacklog repairs the backlog, and tries again to store the lines that are only counted.
func (c *Cursor) repairBacklog() error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.cfg.Backlog == nil {
		return nil
	}

	err := c.cfg.Backlog.Repair()
	c.compressBacklogSegment() // a full backlog gets no lines that would start it
	if len(c.memory) > 0 && c.memory[0].inLossRecord {
		c.moveToBacklogOrCountAtRisk()
		c.saveLossRecord()
	}
	return err
}
