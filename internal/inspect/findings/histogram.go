package findings

import (
	"math"
	"math/bits"
	"slices"
)

// histogram counts records by their hold time, in buckets that are at most 1/64 of their value wide. It stores only the
// buckets in use. Unlike the histograms of libraries it can take records back, which a late acknowledgement needs.
type histogram struct{ buckets []bucket }

type bucket struct {
	highest int64 // value in it, so that a quantile is a time that has occurred
	records int64
}

// bucketOf returns the number of the bucket for a time. All times up to 128 µs apart from each other may share one.
func bucketOf(micros int64) int {
	const precisionBits, smallestShift = 7, 7
	shift := max(bits.Len64(uint64(micros))-precisionBits, smallestShift)
	return shift<<precisionBits + int(micros>>shift)
}

func (h *histogram) add(micros, records int64) {
	i, found := slices.BinarySearchFunc(h.buckets, bucketOf(micros), func(b bucket, wanted int) int { return bucketOf(b.highest) - wanted })
	switch {
	case found && h.buckets[i].records+records <= 0:
		h.buckets = slices.Delete(h.buckets, i, i+1)
	case found:
		h.buckets[i].records += records
		h.buckets[i].highest = max(h.buckets[i].highest, micros)
	case records > 0:
		h.buckets = slices.Insert(h.buckets, i, bucket{micros, records})
	}
}

func (h *histogram) merge(o *histogram) {
	for _, b := range o.buckets {
		h.add(b.highest, b.records)
	}
}

func (h *histogram) records() (n int64) {
	for _, b := range h.buckets {
		n += b.records
	}
	return n
}

// quantile returns the time that a share of the records did not exceed, or 0 if there are none.
func (h *histogram) quantile(share float64) int64 {
	rank := int64(math.Ceil(share * float64(h.records())))
	for _, b := range h.buckets {
		rank -= b.records
		if rank <= 0 {
			return b.highest
		}
	}
	return 0
}

func (h *histogram) summary() Hold {
	millis := func(share float64) float64 { return float64(h.quantile(share)) / 1000 }
	return Hold{Records: h.records(), P50Ms: millis(0.5), P90Ms: millis(0.9), P99Ms: millis(0.99), MaxMs: millis(1)}
}
