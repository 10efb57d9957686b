package stream

import (
	"crypto/sha256"
	"errors"
	"slices"
	"sync"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// checkpoint follows the sink that is furthest behind. Lines up to there are safe, so their records can leave the
// journal. The head gets their hashes only then, so that a digest from it never covers a line that a crash has kept
// from being written. A second file gets them at once, for the lines that the next run finds in a sink beyond that.
type checkpoint struct {
	journal *journal.Journal
	report  func(error)

	// mu guards the rest. The sequencer adds hashes, and it or a sink's goroutine moves the checkpoint.
	mu       sync.Mutex
	safeSeqs []uint64 // by cursor: its last safe line
	settled  uint64
	head     *journal.Head // may be nil
	offered  *journal.Head // nil if head is
	run      journal.Run   // its hashes go beyond settled
	marks    []digestMark  // the digests after settled
}

func newCheckpoint(cfg Config) *checkpoint {
	return &checkpoint{
		journal:  cfg.Journal,
		report:   cfg.Report,
		safeSeqs: make([]uint64, len(cfg.Cursors)),
		head:     cfg.Head,
		offered:  cfg.Offered,
		run:      journal.Run{Stream: cfg.ID, First: 1},
	}
}

// takeNewHashes takes the hashes and digests since the last call.
func (c *checkpoint) takeNewHashes(d *digests) {
	if len(d.newHashes) == 0 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.head != nil {
		c.run.Hashes = append(c.run.Hashes, d.newHashes...)
		c.marks = append(c.marks, d.newMarks...)
		_ = c.offered.Store(c.runIncludingUnpersisted()) // the head reports a disk that fails
	}

	d.newHashes = d.newHashes[:0]
	d.newMarks = d.newMarks[:0]
}

// advancePersistedSeq records that the lines up to a number are safe for one cursor.
func (c *checkpoint) advancePersistedSeq(cursorIndex int, seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.safeSeqs[cursorIndex] = max(c.safeSeqs[cursorIndex], seq)
	settled := slices.Min(c.safeSeqs)
	if settled == c.settled {
		return
	}

	c.settled = settled
	c.journal.Settle(settled)
	if c.head == nil {
		return
	}

	for len(c.marks) > 0 && c.marks[0].line <= settled {
		m := c.marks[0]
		c.marks = slices.Delete(c.marks, 0, 1)
		c.run.Hashes = slices.Delete(c.run.Hashes, 0, int(m.first-c.run.First)*sha256.Size)
		c.run.First = m.first
		c.run.Stopped = m.stop
	}

	run := c.runUpToCheckpoint()
	if err := c.head.Store(&run); err != nil {
		c.report(err)
	}
}

// runIncludingUnpersisted returns the whole run. The caller holds c.mu.
func (c *checkpoint) runIncludingUnpersisted() *journal.Run {
	run := c.run
	for _, m := range c.marks {
		run.DigestEnds = append(run.DigestEnds, m.first-1)
	}
	return &run
}

// runUpToCheckpoint returns the run up to the checkpoint. The caller holds c.mu.
func (c *checkpoint) runUpToCheckpoint() journal.Run {
	run := c.run
	run.Hashes = run.Hashes[:int(c.settled+1-run.First)*sha256.Size]
	return run
}

func (c *checkpoint) repairHeadFiles() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.head == nil || c.settled == 0 { // the file still belongs to the previous run
		return nil
	}
	_ = c.offered.Repair(c.runIncludingUnpersisted()) // as in takeNewHashes
	run := c.runUpToCheckpoint()
	return c.head.Repair(&run)
}

func (c *checkpoint) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	head := c.head
	c.head = nil
	if head == nil {
		return nil
	}
	return errors.Join(head.Close(), c.offered.Close())
}
