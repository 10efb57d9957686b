package journal

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

const (
	// entryOverhead is roughly the memory of an entry without its data, in bytes.
	entryOverhead = 192
	usualEntry    = 512
	// maxPooledEntry is the most data that an unused entry keeps memory for.
	maxPooledEntry = 4 << 10
)

// Entry is a record with its place in the journal. Its creator owns it until it hands it to the Journal. The sequencer
// may read it, and set Line, from Take until it calls Sequenced.
type Entry struct {
	// Data begins with room for the commit marks. The creator appends the record.
	Data  []byte
	Owner fair.Owner
	// Line is the number of the record's last line. For a record without lines, it is that of the line before.
	Line uint64

	// Only the Journal uses the rest, with its lock.
	number     uint64
	blocks     []int32 // in the file; empty if the entry is only in memory
	saved      int     // how much of Data the blocks have
	fileRoom   fair.Grant
	memoryRoom fair.Grant
	unsaved    uint64 // its events, if Unsaved includes them
}

var entries = sync.Pool{New: func() any { return &Entry{Data: make([]byte, 0, usualEntry)} }}

// NewEntry returns an entry without a record.
func NewEntry(owner fair.Owner) *Entry {
	e := entries.Get().(*Entry)
	e.Data = append(e.Data, zeros[:marksSize]...)
	e.Owner = owner
	return e
}

// Record returns the record.
func (e *Entry) Record() []byte { return e.Data[marksSize:] }

// Free ends the use of an entry that the Journal does not have.
func (e *Entry) Free() {
	if cap(e.Data) <= maxPooledEntry {
		*e = Entry{Data: e.Data[:0], blocks: e.blocks[:0]}
		entries.Put(e)
	}
}

// Memory returns roughly how many bytes the entry takes.
func (e *Entry) Memory() int64 { return int64(cap(e.Data)) + entryOverhead }
