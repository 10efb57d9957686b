package stream

import (
	"errors"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// A line in memory is not safe: only its record in the journal would survive a crash, and the next run would write it to all sinks, also to those that have it. So lines that a sink has not taken soon are persisted. They go to the backlog, or, if that has no room, a loss record in the journal counts them.
const (
	secureAfter = 100 * time.Millisecond
	// starvedAt is the size of waiting lines from which the sequencer lets the sink's goroutine run.
	starvedAt = 8 * chunkSize
	// fallbackBytes is the least room in memory while the backlog cannot be written.
	fallbackBytes = 4 << 20
)

// flush takes the lines and losses from the intake, up to the line seq, and secures what is due. It reports whether the
// sink seems to lack only the processor.
func (c *Cursor) flush(seq uint64, now time.Time) (starved bool) {
	in := &c.intake
	fresh := len(in.chunks) > 0
	c.mu.Lock()
	if c.waiting == 0 {
		c.health.progress = now
	}
	for _, next := range in.chunks {
		next.added = now
		c.push(next)
	}
	clear(in.chunks)
	in.chunks = in.chunks[:0]
	if in.lost.FirstSeq != 0 {
		c.lose(&in.lost, c.noRoom())
		in.lost.Reset()
	}
	c.flushed = seq

	unsafeBytes, since := c.unsafe()
	mustPersist := c.cfg.Remote || unsafeBytes > c.stream.cfg.UnsafeBytes || now.Sub(since) >= secureAfter
	if unsafeBytes > 0 && mustPersist {
		c.secure()
	}
	c.saveNote()
	c.watch(now)
	c.publishSizes()
	c.returnRoom()
	in.ledger.Limit = c.room()
	c.cfg.Fill.Set(min(float64(in.ledger.Used())/float64(max(in.ledger.Limit, 1)), 1))
	in.blocked = c.blocked(now)
	safe := c.safe()
	worksButLags := c.waiting > min(starvedAt, in.ledger.Limit/16) && now.Sub(c.health.progress) < secureAfter
	starved = fresh && !c.cfg.Remote && worksButLags
	c.mu.Unlock()

	if fresh {
		c.Rouse()
	}
	c.stream.checkpoint.reach(c.index, safe)
	return starved
}

// returnRoom frees the room of the lines that are sent. Only the sequencer calls it, with c.mu.
func (c *Cursor) returnRoom() {
	for _, grant := range c.returned {
		c.intake.ledger.Return(grant)
	}
	c.returned = c.returned[:0]
}

// push adds a chunk. Small ones are joined while the sink is behind, or each would keep a whole buffer. The caller holds
// c.mu.
func (c *Cursor) push(next *chunk) {
	c.waiting += next.size
	c.memoryBytes.Add(next.size)
	c.waitingEvents.Add(next.events)
	if n := len(c.memory); n > 1 && len(c.memory[n-1].text)+len(next.text) <= chunkSize {
		last := c.memory[n-1]
		last.absorb(next)
		c.loss.changed = c.loss.changed || last.counted
		return
	}
	c.memory = append(c.memory, next)
}

// unsafe returns the size of the lines that are not secured, and since when the oldest of them waits. The caller holds
// c.mu.
func (c *Cursor) unsafe() (bytes int64, since time.Time) {
	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].counted; i-- {
		bytes += c.memory[i].size
		since = c.memory[i].added
	}
	return bytes, since
}

// safe returns the last line up to which all are written, in the backlog, or in the loss record. The caller holds c.mu.
func (c *Cursor) safe() uint64 {
	safe := c.flushed
	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].counted; i-- {
		safe = c.memory[i].tally.FirstSeq - 1
	}
	return safe
}

// secure moves lines from memory to the backlog, and counts the rest. The caller holds c.mu, and calls saveNote.
func (c *Cursor) secure() {
	for c.cfg.Backlog != nil && len(c.memory) > 0 {
		first := c.memory[0]
		c.backlogErr = c.cfg.Backlog.Append(first.unsent())
		if c.backlogErr != nil {
			if !errors.Is(c.backlogErr, journal.ErrFull) {
				c.stream.cfg.Report(c.backlogErr)
			}
			break
		}
		c.memory[0] = nil
		c.memory = c.memory[1:]
		c.store(first)
		c.compress()
	}
	for i := len(c.memory) - 1; i >= 0 && !c.memory[i].counted; i-- {
		c.memory[i].recount(c.stream.cfg.ID)
		c.memory[i].counted = true
		c.loss.changed = true
	}
}

// store notes that a chunk is in the backlog now. The caller holds c.mu.
func (c *Cursor) store(next *chunk) {
	c.loss.changed = c.loss.changed || next.counted
	c.memoryBytes.Add(-next.size)
	next.freeText()
	next.release(c.stream.cfg.Journal)
	if c.cfg.Remote {
		c.waitingEvents.Add(-next.events)
		next.events = 0
	}
	if n := len(c.stored); n > 1 && !c.stored[n-1].compressed && c.stored[n-1].size+next.size <= chunkSize {
		c.stored[n-1].absorb(next)
		return
	}
	c.stored = append(c.stored, next)
}

// compress lets the backlog compress a segment, and frees the room that this saves. The segment's chunks become one, so that
// memory does not grow with the text. Only the sequencer calls it, with c.mu.
func (c *Cursor) compress() {
	done, err := c.cfg.Backlog.Compress()
	if err != nil {
		c.stream.cfg.Report(err)
	}
	if !done {
		return
	}
	var latest journal.Extent
	var text int64
	for _, latest = range c.cfg.Backlog.Compressed() {
		text += latest.Text
	}
	// A chunk that reaches into the next segment is left for that one.
	joined := &chunk{compressed: true}
	first := 0
	end := 0
	for ; end < len(c.stored) && c.stored[end].size <= text; end++ {
		text -= c.stored[end].size
		if c.stored[end].compressed {
			first++
		} else {
			joined.absorb(c.stored[end])
		}
	}
	if first < end {
		joined.grants = c.intake.ledger.Shrink(joined.grants, float64(latest.Disk)/float64(latest.Text))
		c.stored = slices.Replace(c.stored, first, end, joined)
	}
}

func (c *Cursor) secureAll() {
	c.mu.Lock()
	c.secure()
	if len(c.memory) > 0 {
		c.memory[0].recount(c.stream.cfg.ID)
		c.loss.changed = true
	}
	c.saveNote()
	c.publishSizes()
	safe := c.safe()
	c.mu.Unlock()
	c.stream.checkpoint.reach(c.index, safe)
}

// room returns how many bytes of lines may wait. The caller holds c.mu.
func (c *Cursor) room() int64 {
	switch {
	case c.cfg.Backlog == nil:
		return c.cfg.MemoryBytes
	case c.backlogErr != nil && !errors.Is(c.backlogErr, journal.ErrFull):
		return c.cfg.Backlog.WaitingOnDisk() + max(c.cfg.MemoryBytes, fallbackBytes)
	}
	limit := c.cfg.Backlog.Limit()
	return limit - limit/32 + c.cfg.MemoryBytes // the rest is for starts and stops
}

// busy reports whether there are lines to secure, or a loss to report.
func (c *Cursor) busy() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	unsafeBytes, _ := c.unsafe()
	return unsafeBytes > 0 || c.loss.pending && c.loss.progressed
}

// check repairs the backlog, and tries again to store the lines that are only counted.
func (c *Cursor) check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cfg.Backlog == nil {
		return nil
	}
	err := c.cfg.Backlog.Check()
	c.compress() // a full backlog gets no lines that would start it
	if len(c.memory) > 0 && c.memory[0].counted {
		c.secure()
		c.saveNote()
	}
	return err
}
