package stream

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// chunkSize is the usual limit of a chunk, in bytes. A record with many lines can make one larger.
const chunkSize = 64 << 10

// lineChunk is a sequence of lines that wait for one sink.
type lineChunk struct {
	text   []byte // nil once the lines are in the backlog
	size   int64  // bytes that are not sent; they are the end of text
	events uint64
	tally  tally.Tally
	// reportedLosses has what gap events in the chunk count for this sink. If the chunk is lost, the next gap must
	// count it again.
	reportedLosses tally.Tally
	// recoveredGaps has the records of such lines from earlier runs. Once the chunk is counted, they go back to the
	// journal, as savedGaps, until it is written or stored.
	recoveredGaps [][]byte
	savedGaps     []*journal.Entry
	grants        []fair.Grant
	addedAt       time.Time
	inLossRecord  bool // the loss record in the journal counts it
	compressed    bool // its grants are for the size on disk
}

var chunkTextPool = sync.Pool{New: func() any { return new([chunkSize]byte) }}

func newChunk() *lineChunk {
	return &lineChunk{text: chunkTextPool.Get().(*[chunkSize]byte)[:0]}
}

// unsentLines returns the lines of a chunk in memory.
func (c *lineChunk) unsentLines() []byte { return c.text[int64(len(c.text))-c.size:] }

// freeText ends the use of the chunk's memory.
func (c *lineChunk) freeText() {
	if cap(c.text) == chunkSize {
		chunkTextPool.Put((*[chunkSize]byte)(c.text[:chunkSize]))
	}
	c.text = nil
}

func (c *lineChunk) addGrant(g fair.Grant) {
	if n := len(c.grants); n == 0 || !c.grants[n-1].Merge(g) {
		c.grants = append(c.grants, g)
	}
}

// appendChunk appends the next chunk, which is in the same place.
func (c *lineChunk) appendChunk(next *lineChunk) {
	c.text = append(c.text, next.text...)
	c.size += next.size
	c.events += next.events
	c.tally.Merge(&next.tally)
	c.reportedLosses.Merge(&next.reportedLosses)
	c.recoveredGaps = append(c.recoveredGaps, next.recoveredGaps...)
	for _, g := range next.grants {
		c.addGrant(g)
	}
	next.freeText()
}

// recountUnsentEvents takes the lines that are sent out of the tally of a chunk in memory.
func (c *lineChunk) recountUnsentEvents(stream string) {
	if c.size < int64(len(c.text)) {
		c.tally.Reset()
		c.tally.AddLines(c.unsentLines(), stream)
	}
}

// saveRecoveredGaps puts the recovered gaps of a counted chunk back in the journal.
func (c *lineChunk) saveRecoveredGaps(j *journal.Journal) {
	for _, gap := range c.recoveredGaps {
		c.savedGaps = append(c.savedGaps, j.SaveUnqueued(gap, nil))
	}
	c.recoveredGaps = nil
}

// eraseSavedGaps undoes saveRecoveredGaps, because the lines are safe.
func (c *lineChunk) eraseSavedGaps(j *journal.Journal) {
	for _, e := range c.savedGaps {
		j.SaveUnqueued(nil, e)
	}
	c.savedGaps = nil
	c.recoveredGaps = nil
}

// addToLossTally adds all that is lost with the chunk.
func (c *lineChunk) addToLossTally(loss *tally.Tally) {
	loss.Merge(&c.tally)
	loss.Merge(&c.reportedLosses)
}
