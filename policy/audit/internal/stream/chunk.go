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

// chunk is a sequence of lines that wait for one sink.
type chunk struct {
	text   []byte // nil once the lines are in the backlog
	size   int64  // bytes that are not sent; they are the end of text
	events uint64
	tally  tally.Tally
	// reports has what gap lines in the chunk count for this sink. If the chunk is lost, the next gap must count it again.
	reports tally.Tally
	// recovered has the records of such lines from earlier runs. Once the chunk is counted, they go back to the journal, as savedGaps, until it is written or stored.
	recovered  [][]byte
	held       []*journal.Entry
	grants     []fair.Grant
	added      time.Time
	counted    bool // the loss record in the journal counts it
	compressed bool // its grants are for the size on disk
}

var chunkTexts = sync.Pool{New: func() any { return new([chunkSize]byte) }}

func newChunk() *chunk {
	return &chunk{text: chunkTexts.Get().(*[chunkSize]byte)[:0]}
}

// unsent returns the lines of a chunk in memory.
func (c *chunk) unsent() []byte { return c.text[int64(len(c.text))-c.size:] }

// freeText ends the use of the chunk's memory.
func (c *chunk) freeText() {
	if cap(c.text) == chunkSize {
		chunkTexts.Put((*[chunkSize]byte)(c.text[:chunkSize]))
	}
	c.text = nil
}

func (c *chunk) addGrant(g fair.Grant) {
	if n := len(c.grants); n == 0 || !c.grants[n-1].Merge(g) {
		c.grants = append(c.grants, g)
	}
}

// absorb appends the next chunk, which is in the same place.
func (c *chunk) absorb(next *chunk) {
	c.text = append(c.text, next.text...)
	c.size += next.size
	c.events += next.events
	c.tally.Merge(&next.tally)
	c.reports.Merge(&next.reports)
	c.recovered = append(c.recovered, next.recovered...)
	for _, g := range next.grants {
		c.addGrant(g)
	}
	next.freeText()
}

// recount takes the lines that are sent out of the tally of a chunk in memory.
func (c *chunk) recount(stream string) {
	if c.size < int64(len(c.text)) {
		c.tally.Reset()
		c.tally.AddLines(c.unsent(), stream)
	}
}

// hold puts the recovered gaps of a counted chunk back in the journal.
func (c *chunk) hold(j *journal.Journal) {
	for _, gap := range c.recovered {
		c.held = append(c.held, j.Hold(gap, nil))
	}
	c.recovered = nil
}

// release undoes saveRecoveredGaps, because the lines are safe.
func (c *chunk) release(j *journal.Journal) {
	for _, e := range c.held {
		j.Hold(nil, e)
	}
	c.held = nil
	c.recovered = nil
}

// addTo adds all that is lost with the chunk.
func (c *chunk) addTo(loss *tally.Tally) {
	loss.Merge(&c.tally)
	loss.Merge(&c.reports)
}
