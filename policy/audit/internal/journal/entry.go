package journal

import (
	"sync"
	"unsafe"

	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
)

const (
	// inlineEntryBytes is the size of the data buffer inside an entry.
	inlineEntryBytes = 512
	// maxPooledEntry is the most data that an unused entry keeps memory for.
	maxPooledEntry = 4 << 10
	// maxFreeListLen limits a list of unused entries, because only one processor can use it.
	maxFreeListLen = 32
)

// Entry is a record with its place in the journal. Its creator owns it until it hands it to the Journal. The sequencer
// may read it, and set LastSeq, from Take until it calls MarkSequenced.
type Entry struct {
	// Data begins with room for the commit marks. The creator appends the record.
	Data  []byte
	Owner fair.Owner
	// LastSeq is the number of the record's last line. For a record without lines, it is the number of the line before.
	LastSeq uint64

	// Only the Journal uses the rest, with its lock.
	number        uint64
	blocks        []int32 // in the file; empty if the entry is only in memory
	savedBytes    int     // how much of Data the blocks have
	fileGrant     fair.Grant
	memoryGrant   fair.Grant
	unsavedEvents uint64 // its events, if Unsaved includes them

	next *Entry // in a list of unused entries

	// A usual entry needs no further allocation.
	blockMemory [4]int32
	dataMemory  [inlineEntryBytes]byte
}

// entryPool has lists of entries. The sequencer frees many at once, and a list needs one call of the pool.
var entryPool = sync.Pool{New: func() any {
	e := new(Entry)
	e.Data = e.dataMemory[:0]
	e.blocks = e.blockMemory[:0]
	return e
}}

// NewEntry returns an entry without a record.
func NewEntry(owner fair.Owner) *Entry {
	e := entryPool.Get().(*Entry)
	if e.next != nil {
		entryPool.Put(e.next)
		e.next = nil
	}
	e.Data = append(e.Data[:0], zeros[:marksSize]...)
	e.Owner = owner
	e.LastSeq = 0
	e.memoryGrant = fair.Grant{}
	e.unsavedEvents = 0
	return e
}

// Record returns the record.
func (e *Entry) Record() []byte { return e.Data[marksSize:] }

// Free ends the use of an entry that the Journal does not have.
func (e *Entry) Free() {
	var list freeList
	list.add(e)
	list.returnToPool()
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
	if l.count == maxFreeListLen {
		l.returnToPool()
	}
}

func (l *freeList) returnToPool() {
	if l.first != nil {
		entryPool.Put(l.first)
	}
	*l = freeList{}
}

// MemorySize returns roughly how many bytes the entry takes.
func (e *Entry) MemorySize() int64 {
	size := int64(unsafe.Sizeof(*e))
	if cap(e.Data) > inlineEntryBytes {
		size += int64(cap(e.Data))
	}
	return size
}
