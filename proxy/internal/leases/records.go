package leases

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/policy"
)

// blob holds the record batches of one partition from one answer. It lives as long as a span refers to it, unless newer
// records need the memory. The lock of its connection guards it.
type blob struct {
	block   *block     // nil once the blob is dropped and has no readers
	set     *batch.Set // the parsed block; nil until the first read, because most records are never read
	dropped bool
	covered int64 // before this offset, block has every record of the spans
	size    int64
	spans   int // how many of the tracker's spans refer to it
	readers int
	owner   *owner
	used    uint64 // number of its latest use, from owner.uses
}

const blobOverhead = 256 // bytes

// keep copies the batches that contain the spans, and makes the spans refer to the copy. It returns nil if the batches
// are too large.
func keep(spans []span, records []byte, most int64) *blob {
	if most <= 0 || len(records) == 0 || int64(len(records)) > most {
		return nil
	}
	isHeld := func(first, last int64) bool {
		i := from(spans, first)
		return i < len(spans) && spans[i].first <= last
	}
	var memory *block
	kept := batch.Keep(records, isHeld, func(size int) []byte {
		memory = newBlock(size, most-blobOverhead)
		return memory.bytes
	})
	if len(kept) == 0 {
		return nil
	}
	memory.bytes = kept
	b := &blob{block: memory, covered: batch.Covered(records), size: int64(cap(kept)) + blobOverhead}
	if b.size > most {
		return nil
	}
	for i := range spans {
		spans[i].records = b
	}
	return b
}

// enter registers the records of an answer, before spans refer to them.
func (t *Tracker) enter(b *blob, h *holding) {
	b.owner = h.owner
	b.used = h.used
	t.weigh(b, b.size)
}

// weigh adds n to the counted size of a blob.
func (t *Tracker) weigh(b *blob, n int64) {
	b.owner.bytes.Add(n)
	t.total.bytes.Add(n)
}

// Record implements policy.Records.
func (m *Member) Record(topic codec.UUID, partition int32, offset int64) (policy.Record, error) {
	b, set := m.read(policy.PartitionID{Topic: topic, Index: partition}, offset)
	if set == nil {
		return policy.Record{}, policy.ErrNotKept
	}
	defer m.connection.done(b)
	r, err := set.Record(offset, func(bytes int) bool { return m.connection.grow(b, int64(bytes)) })
	if errors.Is(err, policy.ErrNotKept) && offset < b.covered { // a transaction marker, or a gap between batches
		err = fmt.Errorf("%w: %w", err, batch.ErrNone)
	}
	own(&r)
	return r, err
}

// read returns the batches that contain an offset. They stay unchanged until unpinBlob is called.
func (m *Member) read(at policy.PartitionID, offset int64) (*blob, *batch.Set) {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()
	h := m.current().holdings[at]
	if h == nil {
		return nil, nil
	}
	i := from(h.spans, offset)
	isLeased := i < len(h.spans) && h.spans[i].first <= offset && !h.spans[i].over(c.tracker.now())
	if !isLeased || h.spans[i].records == nil {
		return nil, nil
	}
	b := h.spans[i].records
	if b.dropped {
		return nil, nil
	}
	if b.set == nil {
		b.set = batch.Open(b.block.bytes)
	}
	b.readers++
	b.used = b.owner.uses.Add(1)
	return b, b.set
}

// done must be called after pinBatchesAtOffset has returned a set and the caller has finished with it.
func (c *Connection) done(b *blob) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b.readers--
	b.reuse()
}

// drop releases a blob, unless that is done already. The caller holds the lock of its connection.
func (t *Tracker) drop(b *blob) {
	if b.dropped {
		return
	}
	t.weigh(b, -b.size)
	b.dropped = true
	b.set = nil
	b.reuse()
}

// reuse gives the memory back once there are no readers.
func (b *blob) reuse() {
	if b.dropped && b.readers == 0 {
		b.block.free()
		b.block = nil
	}
}

// own copies a record's data, so that it no longer refers to its batch.
func own(r *policy.Record) {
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

// grow makes room for the decompressed data of a blob. It returns false if that is more than a quarter of the limit,
// because too many other records would have to go.
func (c *Connection) grow(b *blob, n int64) bool {
	t := c.tracker
	if n > t.maxBytes/4 {
		return false
	}
	c.mu.Lock()
	if !b.dropped {
		b.size += n
		t.weigh(b, n)
	}
	c.mu.Unlock()
	t.fit()
	c.mu.Lock()
	defer c.mu.Unlock()
	return !b.dropped
}
