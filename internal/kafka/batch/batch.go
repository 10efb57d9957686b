// Package batch reads single records from the record batches of a fetch response (message format v2, KIP-98). It copies
// only useful batches, and decompresses a batch only when one of its records is requested. Start with Open and Set.
//
// It trusts nothing in a batch: it checks all lengths, and decompresses a large batch in parts.
package batch

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"slices"
	"sync"
	"weak"

	"github.com/ackproxy/ackproxy/internal/kafka/decompress"
	"github.com/ackproxy/ackproxy/policy"
)

// ErrNoRecord means that a batch has no record at this offset, because compaction removed it.
var ErrNoRecord = errors.New("its batch has no record at this offset")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Layout of a batch: the sizes of its fixed parts, and the positions of the fields that are used.
const (
	prefixSize  = 12 // base offset and length; the length does not include them
	headerSize  = 61
	atMagic     = 16
	atCRC       = 17
	atCovered   = 21 // the checksum covers everything from here
	atLastDelta = 23
	atFirstTime = 27
	atMaxTime   = 35
	atCount     = 57
)

// Attributes of a batch.
const (
	compressionMask  = 7
	appendTimeBit    = 1 << 3
	transactionalBit = 1 << 4
	controlBit       = 1 << 5
)

// header has the parts of a batch that are needed without its records.
type header struct {
	first, last int64
	attributes  int16
}

// splitFirstBatch splits the first batch off p. A batch that is cut off is the end of p: brokers send those. ok is
// false for other formats than v2.
func splitFirstBatch(p []byte) (raw, rest []byte, h header, ok bool) {
	if len(p) < headerSize {
		return nil, nil, h, false
	}

	size := int64(int32(binary.BigEndian.Uint32(p[8:]))) + prefixSize
	if size <= atMagic || size > int64(len(p)) {
		return nil, nil, h, false
	}

	raw = p[:size:size]
	rest = p[size:]
	if raw[atMagic] != 2 || size < headerSize {
		return raw, rest, h, false
	}

	h.first = int64(binary.BigEndian.Uint64(raw))
	h.attributes = int16(binary.BigEndian.Uint16(raw[atCovered:]))
	offsetDelta := int64(int32(binary.BigEndian.Uint32(raw[atLastDelta:])))
	if h.first < 0 || offsetDelta < 0 || h.first > math.MaxInt64-offsetDelta {
		return raw, rest, h, false
	}

	h.last = h.first + offsetDelta
	return raw, rest, h, true
}

// CopyWanted copies the batches of p for which wanted returns true. It leaves out batches without usable records: older
// formats than v2, control batches, and a batch that is cut off. The result is appended to the slice that allocate
// returns. allocate is called once, with the total size in bytes.
func CopyWanted(p []byte, wanted func(first, last int64) bool, allocate func(size int) []byte) []byte {
	size := 0
	forEachWantedBatch(p, wanted, func(raw []byte) { size += len(raw) })
	if size == 0 {
		return nil
	}
	kept := allocate(size)
	forEachWantedBatch(p, wanted, func(raw []byte) { kept = append(kept, raw...) })
	return kept
}

// forEachWantedBatch calls do for each batch that CopyWanted copies.
func forEachWantedBatch(p []byte, wanted func(first, last int64) bool, do func(raw []byte)) {
	for len(p) > 0 {
		raw, rest, h, ok := splitFirstBatch(p)
		if ok && h.attributes&controlBit == 0 && wanted(h.first, h.last) {
			do(raw)
		}
		p = rest
	}
}

// GaplessRanges yields the ranges of offsets, both ends included, in which every offset has a record. It reads only
// headers, so a batch with any gap yields nothing.
func GaplessRanges(p []byte) iter.Seq2[int64, int64] {
	return func(yield func(first, last int64) bool) {
		// current range; end is exclusive
		first := int64(0)
		end := int64(-1)
		for len(p) > 0 {
			raw, rest, h, ok := splitFirstBatch(p)
			p = rest
			if !ok || h.attributes&controlBit != 0 ||
				int64(int32(binary.BigEndian.Uint32(raw[atCount:]))) != h.last-h.first+1 {
				continue
			}

			if h.first != end {
				if first < end && !yield(first, end-1) {
					return
				}
				first = h.first
			}
			end = h.last + 1
		}

		if first < end {
			yield(first, end-1)
		}
	}
}

// Set is a list of batches. It is safe for concurrent use.
type Set struct{ batches []*lazyBatch }

// lazyBatch is a batch whose records are read on the first request.
type lazyBatch struct {
	header
	raw []byte

	mu       sync.Mutex
	retained *decodedBatch // nil before the first request, or if the batch is not worth the memory
	// used in that case, because the next request often comes before the garbage collector
	weakCopy weak.Pointer[decodedBatch]
	err      error // why the batch cannot be read; permanent
	isLarge  bool  // it is read in parts, of which weakCopy has the latest

	parts *Parts // guarded by sharedLargeBatches.mu; nil if it has none now
}

// Open returns the batches of p. The caller must not change p afterwards. Batches that are out of order are left out,
// and so are those that CopyWanted leaves out.
func Open(p []byte) *Set {
	s := new(Set)
	for len(p) > 0 {
		raw, rest, h, ok := splitFirstBatch(p)
		n := len(s.batches)
		isInOrder := n == 0 || s.batches[n-1].last < h.first
		if ok && h.attributes&controlBit == 0 && isInOrder {
			s.batches = append(s.batches, &lazyBatch{header: h, raw: raw})
		}
		p = rest
	}
	return s
}

// Last returns the last offset of the last batch, or false if there are no batches.
func (s *Set) Last() (int64, bool) {
	if n := len(s.batches); n > 0 {
		return s.batches[n-1].last, true
	}
	return 0, false
}

// Record returns the record at an offset. The error is policy.ErrNotKept if no batch has the offset. It wraps
// ErrNoRecord if the record does not exist, and otherwise says why the batch cannot be read. shouldRetain decides
// whether to keep the decompressed batch, which needs this many bytes in addition to the batch itself. The result
// points into these bytes.
func (s *Set) Record(offset int64, shouldRetain func(bytes int) bool) (policy.Record, error) {
	i, _ := slices.BinarySearchFunc(s.batches, offset, func(b *lazyBatch, at int64) int {
		if b.last < at {
			return -1
		}
		return 1
	})
	if i == len(s.batches) || s.batches[i].first > offset {
		return policy.Record{}, policy.ErrNotKept
	}

	b := s.batches[i]
	o, err := b.decodeOrReuse(offset-b.first, shouldRetain)
	if err != nil {
		return policy.Record{}, fmt.Errorf("record batch at offset %d: %w", b.first, err)
	}

	r, err := o.recordAtDelta(int32(offset - b.first))
	if err != nil {
		return policy.Record{}, fmt.Errorf("record at offset %d: %w", offset, err)
	}

	b.fillBatchFields(&r, offset)
	return r, nil
}

// decodeOrReuse returns the records of the batch, and keeps them if shouldRetain agrees. Of a large batch, it returns
// the part with a relative offset.
func (b *lazyBatch) decodeOrReuse(offsetDelta int64, shouldRetain func(int) bool) (*decodedBatch, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	if b.retained != nil || b.err != nil {
		return b.retained, b.err
	}

	o := b.weakCopy.Value()
	if o != nil && o.from <= offsetDelta && offsetDelta <= o.to {
		return o, nil
	}

	var err error
	if !b.isLarge {
		o, err = decodeBatch(b.raw, b.header)
		b.isLarge = errors.Is(err, decompress.ErrTooLarge)
	}
	if b.isLarge {
		o, err = sharedLargeBatches.readPartAt(b, offsetDelta)
		b.weakCopy = weak.Make(o)
		return o, err
	}

	if err != nil {
		b.err = err
		return nil, err
	}
	if shouldRetain(o.extraMemoryBytes(b.raw)) {
		b.retained = o
	} else {
		b.weakCopy = weak.Make(o)
	}
	return o, nil
}

// fillBatchFields sets the fields that the record shares with its batch. Before, r.Timestamp is relative to the batch.
func (b *lazyBatch) fillBatchFields(r *policy.Record, offset int64) {
	r.Offset = offset
	r.Transactional = b.attributes&transactionalBit != 0
	r.AppendTime = b.attributes&appendTimeBit != 0
	if r.AppendTime {
		r.Timestamp = int64(binary.BigEndian.Uint64(b.raw[atMaxTime:]))
		return
	}
	r.Timestamp += int64(binary.BigEndian.Uint64(b.raw[atFirstTime:]))
}
