package leases

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/policy"
)

// recordBlob holds the record batches of one partition from one response. It lives as long as a span refers to it,
// unless newer records need the memory. The lock of its connection guards it.
type recordBlob struct {
	block       *block     // nil once the blob is dropped and has no readers
	set         *batch.Set // the parsed block; nil until the first read, because most records are never read
	dropped     bool
	coveredUpTo int64 // before this offset, block has every record of the spans
	size        int64
	spanRefs    int // how many of the tracker's spans refer to it
	readers     int
	owner       *leaseOwner
	lastUse     uint64 // number of its latest use, from leaseOwner.uses
}

const blobOverhead = 256 // bytes

// copyBatchesForSpans copies the batches that contain the spans, and makes the spans refer to the copy. It returns nil
// if the batches are too large.
func copyBatchesForSpans(spans []leaseSpan, records []byte, maxBytes int64) *recordBlob {
	if maxBytes <= 0 || len(records) == 0 || int64(len(records)) > maxBytes {
		return nil
	}

	isHeld := func(first, last int64) bool {
		i := firstSpanAtOrAfter(spans, first)
		return i < len(spans) && spans[i].first <= last
	}

	var memory *block
	kept := batch.CopyWanted(records, isHeld, func(size int) []byte {
		memory = newBlock(size, maxBytes-blobOverhead)
		return memory.bytes
	})
	if len(kept) == 0 {
		return nil
	}

	memory.bytes = kept
	b := &recordBlob{
		block:       memory,
		coveredUpTo: batch.ReadableEndOffset(records),
		size:        int64(cap(kept)) + blobOverhead,
	}
	if b.size > maxBytes {
		return nil
	}

	for i := range spans {
		spans[i].records = b
	}
	return b
}

// registerBlob registers the records of a response, before spans refer to them.
func (t *Tracker) registerBlob(b *recordBlob, leases *partitionLeases) {
	b.owner = leases.owner
	b.lastUse = leases.lastUse
	t.addBlobBytes(b, b.size)
}

// addBlobBytes adds n to the counted size of a blob.
func (t *Tracker) addBlobBytes(b *recordBlob, n int64) {
	b.owner.bytes.Add(n)
	t.total.bytes.Add(n)
}

// Record implements policy.Records.
func (m *Member) Record(topic codec.UUID, partition int32, offset int64) (policy.Record, error) {
	b, set := m.pinBatchesAtOffset(policy.PartitionID{Topic: topic, Index: partition}, offset)
	if set == nil {
		return policy.Record{}, policy.ErrNotKept
	}
	defer m.connection.unpinBlob(b)
	r, err := set.Record(offset, func(bytes int) bool { return m.connection.reserveDecompressedBytes(b, int64(bytes)) })
	if errors.Is(err, policy.ErrNotKept) && offset < b.coveredUpTo { // a transaction marker, or a gap between batches
		err = fmt.Errorf("%w: %w", err, batch.ErrNoRecord)
	}
	cloneRecordData(&r)
	return r, err
}

// pinBatchesAtOffset returns the batches that contain an offset. They stay unchanged until unpinBlob is called.
func (m *Member) pinBatchesAtOffset(partition policy.PartitionID, offset int64) (*recordBlob, *batch.Set) {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()

	leases := m.registeredInstance().partitions[partition]
	if leases == nil {
		return nil, nil
	}

	i := firstSpanAtOrAfter(leases.spans, offset)
	isLeased := i < len(leases.spans) && leases.spans[i].first <= offset &&
		!leases.spans[i].isPastRetention(c.tracker.now())
	if !isLeased || leases.spans[i].records == nil {
		return nil, nil
	}

	b := leases.spans[i].records
	if b.dropped {
		return nil, nil
	}
	if b.set == nil {
		b.set = batch.Open(b.block.bytes)
	}

	b.readers++
	b.lastUse = b.owner.uses.Add(1)
	return b, b.set
}

// unpinBlob must be called after pinBatchesAtOffset has returned a set and the caller has finished with it.
func (c *Connection) unpinBlob(b *recordBlob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b.readers--
	b.freeIfUnused()
}

// releaseBlob releases a blob, unless that is done already. The caller holds the lock of its connection.
func (t *Tracker) releaseBlob(b *recordBlob) {
	if b.dropped {
		return
	}
	t.addBlobBytes(b, -b.size)
	b.dropped = true
	b.set = nil
	b.freeIfUnused()
}

// freeIfUnused gives the memory back once there are no readers.
func (b *recordBlob) freeIfUnused() {
	if b.dropped && b.readers == 0 {
		b.block.returnToPool()
		b.block = nil
	}
}

// cloneRecordData copies a record's data, so that it no longer refers to its batch.
func cloneRecordData(r *policy.Record) {
	n := len(r.Key) + len(r.Value)
	for i := range r.Headers {
		n += len(r.Headers[i].Value)
	}

	all := make([]byte, 0, n)
	move := func(p *[]byte) {
		if *p != nil {
			at := len(all)
			all = append(all, *p...)
			*p = all[at:len(all):len(all)]
		}
	}

	move(&r.Key)
	move(&r.Value)
	for i := range r.Headers {
		move(&r.Headers[i].Value)
	}
}

// reserveDecompressedBytes makes room for the decompressed data of a blob. It returns false if that is more than a
// quarter of the limit, because too many other records would have to go.
func (c *Connection) reserveDecompressedBytes(b *recordBlob, n int64) (wasReserved bool) {
	t := c.tracker
	if n > t.maxBytes/4 {
		return false
	}

	c.mu.Lock()
	if !b.dropped {
		b.size += n
		t.addBlobBytes(b, n)
	}
	c.mu.Unlock()

	t.evictToLimits()
	c.mu.Lock()
	defer c.mu.Unlock()
	return !b.dropped
}
