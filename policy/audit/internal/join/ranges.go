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

// Applies reports whether the broker's answer is about the range's records.
func (r *Range) Applies() bool { return !r.Malformed && !r.Superseded }

// Edit returns what a policy did with the range. ok is false if it was forwarded unchanged.
func (r *Range) Edit() (action policy.Action, ok bool) {
	switch {
	case r.Piece == nil:
		return 0, false
	case r.Piece.Withheld:
		return policy.Withhold, true
	}
	return policy.Change, r.Piece.Forwarded != r.Piece.Asked
}

// Add adds two counts. The result is at most MaxInt64.
func Add(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// Totals counts records by type: first the known types, then all others together.
type Totals [len(typeNames) + 1]int64

func (t *Totals) add(s Span) {
	i := totalIndex(s.Type)
	t[i] = Add(t[i], s.Records())
}

func totalIndex(t int8) int {
	if t < policy.Gap || t > policy.Renew {
		return len(typeNames)
	}
	return int(t)
}

// batch is a decoded batch. Its types point into the record.
type batch struct {
	first, last int64
	types       []byte
}

// wellFormed reports whether the batch follows the array rule of KIP-932: one type for the whole range, or one type for
// each offset.
func (b batch) wellFormed() bool {
	if b.first > b.last || len(b.types) == 0 {
		return false
	}
	return len(b.types) == 1 || uint64(b.last)-uint64(b.first) == uint64(len(b.types)-1)
}

// spans iterates over the runs of equal types in a well-formed batch. Its cost depends on the number of types, not on
// the size of the range.
func (b batch) spans(yield func(Span) bool) {
	if len(b.types) == 1 {
		yield(Span{b.first, b.last, int8(b.types[0])})
		return
	}
	for start := 0; start < len(b.types); {
		end := start + 1
		for end < len(b.types) && b.types[end] == b.types[start] {
			end++
		}
		if !yield(Span{b.first + int64(start), b.first + int64(end-1), int8(b.types[start])}) {
			return
		}
		start = end
	}
}

// Delivered returns the number of offsets in deliveries.
func Delivered(all []record.Delivery) (n int64) {
	for i := range all {
		n = Add(n, Span{First: all[i].First, Last: all[i].Last}.Records())
	}
	return n
}

// Coalesce appends deliveries to dst. Adjacent ranges with the same values become one. Inverted ranges (First above
// Last), which brokers sometimes send, are left out.
func Coalesce(dst, all []record.Delivery) []record.Delivery {
	for i := range all {
		next := &all[i]
		if next.First > next.Last {
			continue
		}
		if last := len(dst) - 1; last >= 0 && continues(&dst[last], next) {
			dst[last].Last = next.Last
		} else {
			dst = append(dst, *next)
		}
	}
	return dst
}

func continues(a, b *record.Delivery) bool {
	sameLock := a.Locked == b.Locked && a.Lock == b.Lock
	sameDelivery := a.Count == b.Count && b.Acquired.Sub(a.Acquired) == 0 && sameLock
	return a.Last+1 == b.First && sameDelivery
}

// Within returns the deliveries that overlap a range.
func Within(all []record.Delivery, first, last int64) []record.Delivery {
	isSingleOverlap := len(all) == 1 && all[0].Last >= first && all[0].First <= last
	if len(all) == 0 || isSingleOverlap { // nearly always
		return all
	}
	start := sort.Search(len(all), func(i int) bool { return all[i].Last >= first })
	all = all[start:]
	end := sort.Search(len(all), func(i int) bool { return all[i].First > last })
	return all[:end]
}

// IsLast reports whether the limit allows no further delivery.
func IsLast(d *record.Delivery, limit policy.DeliveryLimit) bool {
	return limit.Count > 0 && int(d.Count) >= limit.Count
}
