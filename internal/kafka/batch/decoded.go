package batch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
	"github.com/ackproxy/ackproxy/policy"
)

var errShort = errors.New("it ends too early")

// decodedBatch is a batch, or a part of a large one, with decompressed and indexed records.
type decodedBatch struct {
	records []byte
	index   []indexEntry // ascending

	from, to int64 // a part has all records between these offsets, which are relative to the batch and included
}

// indexEntry is the position of a record after its length field, and its size.
type indexEntry struct{ delta, at, size int32 }

const entrySize = 12

// decodeBatch checks and decompresses a batch, and builds its index. With decompress.ErrTooLarge, it must be read in
// parts.
func decodeBatch(raw []byte, h header) (*decodedBatch, error) {
	if sum, want := crc32.Checksum(raw[atCovered:], castagnoli), binary.BigEndian.Uint32(raw[atCRC:]); sum != want {
		return nil, fmt.Errorf("its checksum is %08x, and says %08x", sum, want)
	}

	codec := h.attributes & compressionMask
	if codec != decompress.None {
		decompressing <- struct{}{}
		defer func() { <-decompressing }()
	}

	records, err := currentLimits.Load().whole.Records(raw[headerSize:], codec)
	if err != nil {
		return nil, err
	}
	if len(records) > math.MaxInt32 {
		return nil, decompress.ErrTooLarge
	}

	o := &decodedBatch{records: records, to: h.last - h.first}
	if err := o.buildRecordIndex(h.last - h.first); err != nil {
		return nil, err
	}
	if declared := int32(binary.BigEndian.Uint32(raw[atCount:])); int64(declared) != int64(len(o.index)) {
		return nil, fmt.Errorf("it has %d records, and says %d", len(o.index), declared)
	}
	return o, nil
}

func (b *decodedBatch) buildRecordIndex(lastDelta int64) error {
	f := fieldReader{data: b.records}
	for f.pos < len(b.records) {
		n := len(b.index)
		size := f.readVarint()
		if f.err != nil || size < 0 || size > int64(len(b.records)-f.pos) {
			return fmt.Errorf("record %d: %w", n, errShort)
		}

		start := f.pos
		f.skipBytes(1) // attributes, all unused
		f.readVarint() // timestamp
		offsetDelta := f.readVarint()

		if f.err != nil || int64(f.pos-start) > size {
			return fmt.Errorf("record %d: %w", n, errShort)
		}

		isAscending := n == 0 || offsetDelta > int64(b.index[n-1].delta)
		if offsetDelta < 0 || offsetDelta > lastDelta || !isAscending {
			return fmt.Errorf("record %d: offset difference %d is out of order", n, offsetDelta)
		}

		b.index = append(b.index, indexEntry{delta: int32(offsetDelta), at: int32(start), size: int32(size)})
		f.pos = start + int(size)
	}

	b.index = slices.Clip(b.index)
	return nil
}

// extraMemoryBytes returns the memory that is needed in addition to the batch, in bytes.
func (b *decodedBatch) extraMemoryBytes(raw []byte) int {
	n := entrySize * cap(b.index)
	if len(raw) > headerSize && len(b.records) > 0 && &b.records[0] != &raw[headerSize] {
		n += cap(b.records)
	}
	return n
}

// recordAtDelta returns the record at an offset. Its timestamp is relative to the batch. Key, value and headers point
// into the batch.
func (b *decodedBatch) recordAtDelta(delta int32) (r policy.Record, err error) {
	i, ok := slices.BinarySearchFunc(b.index, delta, func(e indexEntry, d int32) int { return cmp.Compare(e.delta, d) })
	if !ok {
		return r, ErrNoRecord
	}

	e := b.index[i]
	f := fieldReader{data: b.records[e.at : e.at+e.size]}
	f.skipBytes(1)
	r.Timestamp = f.readVarint()
	f.readVarint() // offset relative to the batch
	r.Key, r.Value = f.readNullableBytes(), f.readNullableBytes()

	n := f.readVarint()
	if n < 0 || n > int64(len(f.data)-f.pos)/2 { // a header has at least two bytes
		return r, errShort
	}
	if n > 0 {
		r.Headers = make([]policy.RecordHeader, n)
	}

	for i := range r.Headers {
		r.Headers[i].Key = string(f.readNullableBytes())
		r.Headers[i].Value = f.readNullableBytes()
	}

	if f.err != nil {
		return policy.Record{}, f.err
	}
	return r, nil
}

// fieldReader reads the fields of a record in order. After the first error, all further fields are zero.
type fieldReader struct {
	data []byte
	pos  int
	err  error
}

func (f *fieldReader) readVarint() int64 {
	if f.err != nil {
		return 0
	}
	v, n := binary.Varint(f.data[f.pos:])
	if n <= 0 {
		f.err = errShort
		return 0
	}
	f.pos += n
	return v
}

func (f *fieldReader) skipBytes(n int) {
	if f.err == nil && n > len(f.data)-f.pos {
		f.err = errShort
	}
	if f.err == nil {
		f.pos += n
	}
}

// readNullableBytes reads a field that may be null.
func (f *fieldReader) readNullableBytes() []byte {
	n := f.readVarint()
	if n < 0 || f.err != nil {
		return nil
	}
	if n > int64(len(f.data)-f.pos) {
		f.err = errShort
		return nil
	}
	start := f.pos
	f.pos += int(n)
	return f.data[start:f.pos:f.pos]
}
