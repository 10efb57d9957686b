package timeline

import (
	"math"
	"math/bits"
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Histogram counts values in buckets that are at most 1/64 of their value wide. It stores only the buckets in use.
// Unlike the histograms of libraries it can take values back, which a late acknowledgement needs.
type Histogram struct {
	buckets     []bucket
	droppedBits int // bits of precision that were dropped to save memory
}

type bucket struct {
	highest micros.Duration // the highest value in the bucket, so that a quantile is a value that has occurred
	count   int64
}

const precisionBits = 7

// bucketIndex returns the number of the bucket for a value. All values up to 128 apart from each other may share one.
func (h *Histogram) bucketIndex(value micros.Duration) int {
	const smallestShift = 7
	shift := max(bits.Len64(uint64(value))-precisionBits+h.droppedBits, smallestShift)
	return shift<<precisionBits + int(value>>shift)
}

// Add adds a value so many times, or takes it back if count is negative.
func (h *Histogram) Add(value micros.Duration, count int64) {
	i, found := slices.BinarySearchFunc(h.buckets, h.bucketIndex(value), func(b bucket, wanted int) int {
		return h.bucketIndex(b.highest) - wanted
	})
	switch {
	case found && h.buckets[i].count+count <= 0:
		h.buckets = slices.Delete(h.buckets, i, i+1)
	case found:
		h.buckets[i].count += count
		h.buckets[i].highest = max(h.buckets[i].highest, value)
	case count > 0:
		h.buckets = slices.Insert(h.buckets, i, bucket{highest: value, count: count})
	}
}

// Merge adds the values of another histogram.
func (h *Histogram) Merge(o *Histogram) {
	for _, b := range o.buckets {
		h.Add(b.highest, b.count)
	}
}

// reducePrecision drops bits until at most maxBuckets are left.
func (h *Histogram) reducePrecision(maxBuckets int) {
	for len(h.buckets) > maxBuckets && h.droppedBits < precisionBits-1 {
		coarser := Histogram{droppedBits: h.droppedBits + 1}
		coarser.Merge(h)
		*h = coarser
	}
}

// Count returns the number of values.
func (h *Histogram) Count() (n int64) {
	for _, b := range h.buckets {
		n += b.count
	}
	return n
}

// Quantile returns what a share of the values did not exceed, or 0 if there are none.
func (h *Histogram) Quantile(share float64) micros.Duration {
	rank := int64(math.Ceil(share * float64(h.Count())))
	for _, b := range h.buckets {
		rank -= b.count
		if rank <= 0 {
			return b.highest
		}
	}
	return 0
}
