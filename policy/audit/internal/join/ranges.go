package join

import (
	"math"
	"sort"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// Span is a range of offsets (both ends included) with one acknowledgement type.
type Span struct {
	First, Last int64
	Type        int8
}

// Records returns the number of offsets in the span, at most MaxInt64.
func (s Span) Records() int64 {
	if n := uint64(s.Last) - uint64(s.First); n < math.MaxInt64 {
		return int64(n) + 1
	}
	return math.MaxInt64
}

// Range is one element of what a client acknowledged: a span, or a whole batch that breaks the array rule.
type Range struct {
	Span
	Malformed  bool
	Superseded bool          // a later entry of the same partition replaces it
	Types      []byte        // set only for a malformed batch
	Piece      *policy.Piece // what policies did with it; nil if they edited nothing in the partition
}

// Applies reports whether the broker's response is about the range's records.
func (r *Range) Applies() bool { return !r.Malformed && !r.Superseded }

// Edit returns what a policy did with the range. ok is false if it was forwarded unchanged.
func (r *Range) Edit() (action Edit, ok bool) {
	switch {
	case r.Piece == nil:
		return 0, false
	case r.Piece.Withheld:
		return Withheld, true
	}
	return Changed, r.Piece.Forwarded != r.Piece.Asked
}

// SaturatingAdd adds two counts. The result is at most MaxInt64.
func SaturatingAdd(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// Totals counts records by type: first the known types, then all others together.
type Totals [len(typeNames) + 1]int64

func (t *Totals) addSpan(s Span) {
	i := totalsIndexForAckType(s.Type)
	t[i] = SaturatingAdd(t[i], s.Records())
}

func totalsIndexForAckType(ackType int8) int {
	if ackType < policy.Gap || ackType > policy.Renew {
		return len(typeNames)
	}
	return int(ackType)
}

// ackBatch is a decoded batch. Its types point into the record.
type ackBatch struct {
	first, last int64
	types       []byte
}

// isWellFormed reports whether the batch follows the array rule of KIP-932: one type for the whole range, or one type
// for each offset.
func (b ackBatch) isWellFormed() bool {
	if b.first > b.last || len(b.types) == 0 {
		return false
	}
	return len(b.types) == 1 || uint64(b.last)-uint64(b.first) == uint64(len(b.types)-1)
}

// yieldSameTypeSpans iterates over the runs of equal types in a well-formed batch. Its cost depends on the number of
// types, not on the size of the range.
func (b ackBatch) yieldSameTypeSpans(yield func(Span) bool) {
	if len(b.types) == 1 {
		yield(Span{First: b.first, Last: b.last, Type: int8(b.types[0])})
		return
	}

	for start := 0; start < len(b.types); {
		end := start + 1
		for end < len(b.types) && b.types[end] == b.types[start] {
			end++
		}
		if !yield(Span{First: b.first + int64(start), Last: b.first + int64(end-1), Type: int8(b.types[start])}) {
			return
		}
		start = end
	}
}

// CountOffsets returns the number of offsets in deliveries.
func CountOffsets(deliveries []record.Delivery) (n int64) {
	for i := range deliveries {
		n = SaturatingAdd(n, Span{First: deliveries[i].First, Last: deliveries[i].Last}.Records())
	}
	return n
}

// Coalesce appends deliveries to dst. Adjacent ranges with the same values become one. Inverted ranges (First above
// Last), which brokers sometimes send, are left out.
func Coalesce(dst, deliveries []record.Delivery) []record.Delivery {
	for i := range deliveries {
		next := &deliveries[i]
		if next.First > next.Last {
			continue
		}
		if last := len(dst) - 1; last >= 0 && canMergeDeliveries(&dst[last], next) {
			dst[last].Last = next.Last
		} else {
			dst = append(dst, *next)
		}
	}

	return dst
}

func canMergeDeliveries(prev, next *record.Delivery) bool {
	sameLock := prev.Locked == next.Locked && prev.Lock == next.Lock
	sameDelivery := prev.Count == next.Count && next.Acquired.Sub(prev.Acquired) == 0 && sameLock
	return prev.Last+1 == next.First && sameDelivery
}

// OverlappingDeliveries returns the deliveries that overlap a range.
func OverlappingDeliveries(deliveries []record.Delivery, first, last int64) []record.Delivery {
	isSingleOverlap := len(deliveries) == 1 && deliveries[0].Last >= first && deliveries[0].First <= last
	if len(deliveries) == 0 || isSingleOverlap { // nearly always
		return deliveries
	}
	start := sort.Search(len(deliveries), func(i int) bool { return deliveries[i].Last >= first })
	deliveries = deliveries[start:]
	end := sort.Search(len(deliveries), func(i int) bool { return deliveries[i].First > last })
	return deliveries[:end]
}

// IsLastDelivery reports whether the limit allows no further delivery.
func IsLastDelivery(d *record.Delivery, limit policy.DeliveryLimit) bool {
	return limit.Count > 0 && int(d.Count) >= limit.Count
}
