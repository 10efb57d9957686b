package dlq

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// recordOverheadBytes is the memory of a copy beyond its key, value and headers.
const recordOverheadBytes = 256

// recordCopies has the records of a candidate, because the proxy forgets a record with its delivery. A policy that may
// not read a group's limit often may not read its records again either.
type recordCopies struct {
	byOffset map[int64]policy.Record
	bytes    int64 // taken from Policy.spoolReserve
}

// Record implements policy.Records.
func (c *recordCopies) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	if record, ok := c.byOffset[offset]; ok {
		return record, nil
	}
	return policy.Record{}, policy.ErrNotKept
}

func (archived *archivedRange) hasCopies() bool {
	_, ok := archived.records.(*recordCopies)
	return ok
}

// copyRecords replaces the records of a range by copies. It returns false if memory has run out before the last one.
// The caller must pass the range to addCandidate, so that a review frees the memory.
func (p *Policy) copyRecords(archived *archivedRange) (fitted bool) {
	if archived.records == nil || archived.hasCopies() {
		return true
	}

	originals := archived.records
	copies := &recordCopies{byOffset: map[int64]policy.Record{}}
	archived.records = copies

	first := &archived.firstLetter
	for offset := first.Offset; offset <= archived.lastOffset; offset++ {
		if offset-first.Offset >= int64(p.config.MaxLetters) { // a compacted topic can have a huge range
			return false
		}
		record, err := originals.Record(first.TopicID, first.Partition, offset)
		if err != nil { // the source may still have it
			continue
		}

		size := recordSize(&record)
		if p.spoolReserve.Used()+size > p.spoolReserve.Size/2 { // the rest is for requests
			return false
		}
		if _, ok := p.spoolReserve.Try(size); !ok {
			return false
		}
		copies.byOffset[offset] = record
		copies.bytes += size
	}
	return true
}

func recordSize(record *policy.Record) int64 {
	size := recordOverheadBytes + len(record.Key) + len(record.Value)
	for _, header := range record.Headers {
		size += len(header.Key) + len(header.Value)
	}
	return int64(size)
}

// copyRecordsOfCandidate is for a lapse, whose records could not be read when it was reported.
func (p *Policy) copyRecordsOfCandidate(waiting archivedRange) {
	fitted := p.copyRecords(&waiting)
	p.addCandidate(&candidate{archivedRange: waiting, state: candidateFailed, dueAt: waiting.candidate.dueAt})
	if !fitted && p.source == nil {
		p.notices.Send(p.log.Warn().Str("group", waiting.firstLetter.Group), warnInterval,
			"too many failed records wait for a higher delivery count, so their dead letters may lack the payload "+
				"(set source, or group.delivery_limit)")
	}
}

// freeCopiesLocked frees the memory of all copies but the used ones. The caller holds the lock of the candidates.
func (p *Policy) freeCopiesLocked(used map[*recordCopies]bool) {
	for copies := range p.candidates.copies {
		if !used[copies] {
			p.spoolReserve.Give(copies.bytes)
			copies.bytes = 0 // a writer may add the range again
			delete(p.candidates.copies, copies)
		}
	}
}
