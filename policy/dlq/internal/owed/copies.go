package owed

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/memory"
)

// recordOverheadBytes is the memory of a copy beyond its key, value and headers.
const recordOverheadBytes = 256

// recordCopies has the records of an entry, because the proxy forgets a record with its delivery. A policy that may not
// read a group's limit often may not read its records again either.
type recordCopies struct {
	byOffset map[int64]policy.Record
	room     *memory.Room

	// guarded by the lock of the table
	bytes int64 // taken from room
	users int64 // offsets in the table whose entry has these copies
}

// Record implements policy.Records.
func (c *recordCopies) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	if record, ok := c.byOffset[offset]; ok {
		return record, nil
	}
	return policy.Record{}, policy.ErrNotKept
}

// CopyRecords returns copies of the first maxRecords records of a run, which take at most half of room. fitted is false
// if some were left out. The caller must pass the copies to a table in an event, and the table frees their memory.
func CopyRecords(run Run, room *memory.Room, maxRecords int) (records policy.Records, fitted bool) {
	entry := run.Value
	if entry.Records == nil || entry.HasCopies() {
		return entry.Records, true
	}

	copies := &recordCopies{byOffset: map[int64]policy.Record{}, room: room}
	for offset := run.First; offset <= run.Last; offset++ {
		if offset-run.First >= int64(maxRecords) { // a compacted topic can have a huge range
			return copies, false
		}
		record, err := entry.Records.Record(entry.Letter.TopicID, entry.Letter.Partition, offset)
		if err != nil { // the source may still have it
			continue
		}

		size := recordSize(&record)
		if room.Used()+size > room.Size/2 { // the rest is for requests
			return copies, false
		}
		if _, ok := room.Try(size); !ok {
			return copies, false
		}
		copies.byOffset[offset] = record
		copies.bytes += size
	}
	return copies, true
}

func recordSize(record *policy.Record) int64 {
	size := recordOverheadBytes + len(record.Key) + len(record.Value)
	for _, header := range record.Headers {
		size += len(header.Key) + len(header.Value)
	}
	return int64(size)
}

// HasCopies reports whether the entry's records come from CopyRecords.
func (e *Entry) HasCopies() bool { return e.copies() != nil }

func (e *Entry) copies() *recordCopies {
	copies, _ := e.Records.(*recordCopies)
	return copies
}

// copiesIn returns the copies that an event brings, or nil.
func copiesIn(event Event) *recordCopies {
	var records policy.Records
	switch e := event.(type) {
	case Reported:
		records = e.Entry.Records
	case Copied:
		records = e.Records
	case Attempted:
		records = e.Records
	}
	copies, _ := records.(*recordCopies)
	return copies
}

func (c *recordCopies) addUsers(offsets int64) {
	if c != nil {
		c.users += offsets
		c.freeIfUnused()
	}
}

func (c *recordCopies) freeIfUnused() {
	if c != nil && c.users == 0 {
		c.room.Give(c.bytes)
		c.bytes = 0
	}
}
