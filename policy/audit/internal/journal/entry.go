package journal

import (
	"sync"
	"unsafe"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

const (
	// usualEntry is the size of the data buffer inside an entry.
	usualEntry = 512
	// maxPooledEntry is the most data that an unused entry keeps memory for.
	maxPooledEntry = 4 << 10
	// longestList limits a list of unused entries, because only one processor can use it.
	longestList = 32
)

// Entry is a record with its place in the journal. Its creator owns it until it hands it to the Journal. The sequencer may read it, and set LastSeq, from Take until it calls MarkSequenced.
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

	next *Entry // in a list of unused entries

	// A usual entry needs no further allocation.
	blockMemory [4]int32
	dataMemory  [usualEntry]byte
}

// unused has lists of entries. The sequencer frees many at once, and a list needs one call of the pool.
var unused = sync.Pool{New: func() any {
	e := new(Entry)
	e.Data = e.dataMemory[:0]
	e.blocks = e.blockMemory[:0]
	return e
}}

// NewEntry returns an entry without a record.
func NewEntry(owner fair.Owner) *Entry {
	e := unused.Get().(*Entry)
	if e.next != nil {
		unused.Put(e.next)
		e.next = nil
	}
	e.Data = append(e.Data[:0], zeros[:marksSize]...)
	e.Owner = owner
	e.Line = 0
	e.memoryRoom = fair.Grant{}
	e.unsaved = 0
	return e
}

// Record returns the record.
func (e *Entry) Record() []byte { return e.Data[marksSize:] }

// Free ends the use of an entry that the Journal does not have.
func (e *Entry) Free() {
	var list freeList
	list.add(e)
	list.flush()
}

// freeList frees many entries at once. The caller must call returnToPool.
type freeList struct {
	first *Entry
	count int
}

func (l *freeList) add(e *Entry) {
	if cap(e.Data) > maxPooledEntry {
		return
	}
	e.next = l.first
	l.first = e
	l.count++
	if l.count == longestList {
		l.flush()
	}
}

func (l *freeList) flush() {
	if l.first != nil {
		unused.Put(l.first)
	}
	*l = freeList{}
}

// Memory returns roughly how many bytes the entry takes.
func (e *Entry) Memory() int64 {
	size := int64(unsafe.Sizeof(*e))
	if cap(e.Data) > usualEntry {
		size += int64(cap(e.Data))
	}
	return size
}
