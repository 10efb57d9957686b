package batch

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
)

// partSize is how much of a large batch is decompressed at a time, in bytes, unless one record is larger.
const partSize = 1 << 20

// Parts decompresses a large batch from its start to its end, a few records at a time.
type Parts struct {
	header
	raw     []byte
	in      *bufio.Reader
	memory  int
	largest int

	next    int64 // the first offset that is not read yet, relative to the batch
	bytes   int64
	records int64
	latest  *opened
}

// NewParts returns the parts of the compressed batch in p that begins at an offset. The caller has checked its checksum.
// limit is for a record, and for the window of the codec, in bytes.
func NewParts(p []byte, first int64, limit int) (*Parts, error) {
	for _, b := range Open(p).batches {
		if b.first == first {
			return b.newParts(limit, limit)
		}
	}
	return nil, decompress.ErrTooLarge // it has an older format
}

func (b *lazy) newParts(window, record int) (*Parts, error) {
	in, memory, err := decompress.Stream(b.raw[headerSize:], b.attributes&compressionMask, window)
	if errors.Is(err, decompress.ErrTooLarge) {
		err = tooLargeError{batchTooLarge, window}
	}
	if err != nil {
		return nil, err
	}
	return &Parts{header: b.header, raw: b.raw, in: bufio.NewReaderSize(in, 32<<10), memory: memory, largest: record}, nil
}

// Has reports whether From can still reach an offset.
func (p *Parts) Has(offset int64) bool { return p.first+p.next <= offset && offset <= p.last }

// From returns the next records from an offset on, as an uncompressed batch.
func (p *Parts) From(offset int64) ([]byte, error) {
	o, err := p.read(max(offset-p.first, 0), p.raw[:headerSize])
	if err != nil {
		return nil, err
	}
	raw := o.records
	binary.BigEndian.PutUint32(raw[8:], uint32(len(raw)-prefixSize))
	binary.BigEndian.PutUint16(raw[atCovered:], uint16(p.attributes&^compressionMask))
	binary.BigEndian.PutUint32(raw[atLastDelta:], uint32(o.to))
	binary.BigEndian.PutUint32(raw[atCount:], uint32(len(o.index)))
	binary.BigEndian.PutUint32(raw[atCRC:], crc32.Checksum(raw[atCovered:], castagnoli))
	return raw, nil
}

// read returns the part that begins at a relative offset, which must not be passed. Its bytes follow a copy of prefix.
func (p *Parts) read(from int64, prefix []byte) (*opened, error) {
	o := &opened{records: slices.Clone(prefix), from: from, to: p.last - p.first}
	for {
		e, err := p.peek()
		if err == io.EOF {
			return o, nil
		}
		if err != nil {
			return nil, err
		}
		delta := int64(e.delta)
		size := int(e.at + e.size)
		at := len(o.records)
		switch {
		case delta < from:
			_, err = p.in.Discard(size)
		case delta > from && at+size > partSize:
			o.to = delta - 1
			return o, nil
		case size > p.largest:
			return nil, tooLargeError{RecordTooLarge, p.largest}
		default:
			o.records = slices.Grow(o.records, max(size, partSize-at))[:at+size]
			o.index = append(o.index, entry{e.delta, int32(at) + e.at, e.size})
			_, err = io.ReadFull(p.in, o.records[at:])
		}
		if err != nil {
			return nil, fmt.Errorf("record %d: %v", p.records, err) // not wrapped: io.EOF would pass for an outage
		}
		p.next = delta + 1
		p.bytes += int64(size)
		p.records++
	}
}

// peek describes the next record. It returns io.EOF after the last one.
func (p *Parts) peek() (entry, error) {
	head, err := p.in.Peek(3*binary.MaxVarintLen64 + 1)
	if err != nil && err != io.EOF {
		return entry{}, fmt.Errorf("decompress: %w", err)
	}
	if len(head) == 0 {
		if says := int64(int32(binary.BigEndian.Uint32(p.raw[atCount:]))); says != p.records {
			return entry{}, fmt.Errorf("it has %d records, and says %d", p.records, says)
		}
		return entry{}, io.EOF
	}
	f := fields{p: head}
	size := f.varint()
	start := f.at
	f.skip(1)  // attributes
	f.varint() // timestamp
	delta := f.varint()
	switch {
	case f.err != nil || int64(f.at-start) > size:
		return entry{}, fmt.Errorf("record %d: %w", p.records, errShort)
	case delta < p.next || delta > p.last-p.first:
		return entry{}, fmt.Errorf("record %d: offset difference %d is out of order", p.records, delta)
	case size > MaxDecompressed-p.bytes:
		return entry{}, tooLargeError{batchTooLarge, MaxDecompressed}
	}
	return entry{int32(delta), int32(start), int32(size)}, nil
}
