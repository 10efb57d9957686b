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
	raw            []byte
	in             *bufio.Reader
	decoderBytes   int
	maxRecordBytes int

	nextDelta   int64 // the first offset that is not read yet, relative to the batch
	bytesRead   int64
	recordsRead int64
	latest      *decodedBatch
}

// NewParts returns the parts of the compressed batch in p that begins at an offset. The caller has checked its
// checksum. limit is for a record, and for the window of the codec, in bytes.
func NewParts(p []byte, first int64, limit int) (*Parts, error) {
	for _, b := range Open(p).batches {
		if b.first == first {
			return b.newParts(limit, limit)
		}
	}
	return nil, decompress.ErrTooLarge // it has an older format
}

func (b *lazyBatch) newParts(window, record int) (*Parts, error) {
	in, memory, err := decompress.Stream(b.raw[headerSize:], b.attributes&compressionMask, window)
	if errors.Is(err, decompress.ErrTooLarge) {
		err = tooLargeError{problem: batchTooLarge, limit: window}
	}
	if err != nil {
		return nil, err
	}

	return &Parts{
		header:         b.header,
		raw:            b.raw,
		in:             bufio.NewReaderSize(in, 32<<10),
		decoderBytes:   memory,
		maxRecordBytes: record,
	}, nil
}

// Has reports whether From can still reach an offset.
func (p *Parts) Has(offset int64) bool { return p.first+p.nextDelta <= offset && offset <= p.last }

// From returns the next records from an offset on, as an uncompressed batch.
func (p *Parts) From(offset int64) ([]byte, error) {
	o, err := p.readPart(max(offset-p.first, 0), p.raw[:headerSize])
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

// readPart returns the part that begins at a relative offset, which must not be passed. Its bytes follow a copy of
// prefix.
func (p *Parts) readPart(from int64, prefix []byte) (*decodedBatch, error) {
	o := &decodedBatch{records: slices.Clone(prefix), from: from, to: p.last - p.first}
	for {
		e, err := p.peekNextRecord()
		if err == io.EOF {
			return o, nil
		}
		if err != nil {
			return nil, err
		}

		offsetDelta := int64(e.delta)
		size := int(e.at + e.size)
		at := len(o.records)
		switch {
		case offsetDelta < from:
			_, err = p.in.Discard(size)
		case offsetDelta > from && at+size > partSize:
			o.to = offsetDelta - 1
			return o, nil
		case size > p.maxRecordBytes:
			return nil, tooLargeError{problem: RecordTooLarge, limit: p.maxRecordBytes}
		default:
			o.records = slices.Grow(o.records, max(size, partSize-at))[:at+size]
			o.index = append(o.index, indexEntry{delta: e.delta, at: int32(at) + e.at, size: e.size})
			_, err = io.ReadFull(p.in, o.records[at:])
		}

		if err != nil {
			return nil, fmt.Errorf("record %d: %v", p.recordsRead, err) // not wrapped: io.EOF would pass for an outage
		}

		p.nextDelta = offsetDelta + 1
		p.bytesRead += int64(size)
		p.recordsRead++
	}
}

// peekNextRecord describes the next record. It returns io.EOF after the last one.
func (p *Parts) peekNextRecord() (indexEntry, error) {
	head, err := p.in.Peek(3*binary.MaxVarintLen64 + 1)
	if err != nil && err != io.EOF {
		return indexEntry{}, fmt.Errorf("decompress: %w", err)
	}
	if len(head) == 0 {
		if declared := int64(int32(binary.BigEndian.Uint32(p.raw[atCount:]))); declared != p.recordsRead {
			return indexEntry{}, fmt.Errorf("it has %d records, and says %d", p.recordsRead, declared)
		}
		return indexEntry{}, io.EOF
	}

	f := fieldReader{data: head}
	size := f.readVarint()
	start := f.pos
	f.skipBytes(1) // attributes
	f.readVarint() // timestamp

	offsetDelta := f.readVarint()
	switch {
	case f.err != nil || int64(f.pos-start) > size:
		return indexEntry{}, fmt.Errorf("record %d: %w", p.recordsRead, errShort)
	case offsetDelta < p.nextDelta || offsetDelta > p.last-p.first:
		return indexEntry{}, fmt.Errorf("record %d: offset difference %d is out of order", p.recordsRead, offsetDelta)
	case size > MaxDecompressed-p.bytesRead:
		return indexEntry{}, tooLargeError{problem: batchTooLarge, limit: MaxDecompressed}
	}
	return indexEntry{delta: int32(offsetDelta), at: int32(start), size: int32(size)}, nil
}
