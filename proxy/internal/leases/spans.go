package leases

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/policy"
)

// leaseSpan is a range of offsets that were delivered in one response and have the same state.
type leaseSpan struct {
	first, last      int64
	deliveryCount    int16
	acquiredAt       time.Time
	lockedUntil      time.Time     // zero: unknown
	lockDuration     time.Duration // 0: unknown
	records          *recordBlob   // nil: not kept
	lapsed           bool          // observers know that the lock has run out
	void             bool          // the leader has changed since the delivery
	sawNewLeader     bool          // it is void, and the new leader has delivered records
	refused          bool          // the member has acknowledged it too late, so its work is over
	forwardedAckType int8          // type of the last forwarded acknowledgement; 0: none
	dense            bool          // there is a record at each offset
}

// isPastRetention reports whether the lock ended so long ago that the lease can be forgotten.
func (s *leaseSpan) isPastRetention(now time.Time) bool {
	return !s.lockedUntil.IsZero() && now.Sub(s.lockedUntil) > expiredLeaseRetention
}

// toAcquisition converts the span for policies and observers.
func (s *leaseSpan) toAcquisition() policy.Acquisition {
	return policy.Acquisition{
		First:         s.first,
		Last:          s.last,
		DeliveryCount: s.deliveryCount,
		Acquired:      s.acquiredAt,
		LockUntil:     s.lockedUntil,
		Forwarded:     s.forwardedAckType,
		Dense:         s.dense,
	}
}

// offsetRange is a range of offsets, including both ends.
type offsetRange struct {
	first, last int64
	ackType     int8 // acknowledgement type, if they are acknowledged
}

// splitAndEditSpans copies spans to dst, and calls edit for each part that lies in pieces. edit may change the part,
// but not its offsets. If edit returns false, the part is left out. spans and pieces must be sorted and must not
// overlap.
func splitAndEditSpans(
	dst, spans []leaseSpan,
	pieces []offsetRange,
	edit func(*leaseSpan, offsetRange) (stays bool),
) []leaseSpan {
	for _, s := range spans {
		for len(pieces) > 0 && pieces[0].last < s.first {
			pieces = pieces[1:]
		}

		for i := 0; i < len(pieces) && pieces[i].first <= s.last; i++ {
			p := pieces[i]
			if p.first > s.first { // the part before the piece
				before := s
				before.last = p.first - 1
				dst = append(dst, before)
			}

			in := s
			in.first = max(s.first, p.first)
			in.last = min(s.last, p.last)

			dst = append(dst, in)
			if !edit(&dst[len(dst)-1], p) { // passing &in would move it to the heap
				dst = dst[:len(dst)-1]
			}
			if in.last == s.last {
				// marks the span as used up
				s.first = 1
				s.last = 0
				break
			}

			s.first = in.last + 1
		}

		if s.first <= s.last {
			dst = append(dst, s)
		}
	}

	return dst
}

// overlaySpans merges old and added into dst. Where they overlap, added replaces old. Both must be sorted without
// overlaps, and so is the result.
func overlaySpans(dst, old, added []leaseSpan) []leaseSpan {
	if len(old) == 0 || old[len(old)-1].last < added[0].first { // nearly always the case
		return append(append(dst, old...), added...)
	}

	rest := splitAndEditSpans(nil, old, spansToRanges(added), func(*leaseSpan, offsetRange) bool { return false })
	for len(rest) > 0 && len(added) > 0 {
		if rest[0].first < added[0].first {
			dst = append(dst, rest[0])
			rest = rest[1:]
		} else {
			dst = append(dst, added[0])
			added = added[1:]
		}
	}

	return append(append(dst, rest...), added...)
}

// spansToRanges returns the offsets of spans.
func spansToRanges(spans []leaseSpan) []offsetRange {
	all := make([]offsetRange, len(spans))
	for i := range spans {
		all[i] = offsetRange{first: spans[i].first, last: spans[i].last}
	}
	return all
}

// markSpansWithoutOffsetGaps marks the spans that have a record at each offset, as far as the batch headers show it.
func markSpansWithoutOffsetGaps(spans []leaseSpan, records []byte) {
	for first, last := range batch.GaplessRanges(records) {
		for i := firstSpanAtOrAfter(spans, first); i < len(spans) && spans[i].last <= last; i++ {
			spans[i].dense = spans[i].first >= first
		}
	}
}

// rangesToSpans converts the ranges of a response to spans, and appends them to the empty slice spans. The result is
// sorted without overlaps, and equal neighbours are joined. Brokers may send ranges with First greater than Last (with
// a batch size of 0); these are ignored. If an offset appears twice, the range that begins first wins.
func rangesToSpans(spans []leaseSpan, ranges []Range, template leaseSpan) []leaseSpan {
	ascending := true
	for _, r := range ranges {
		if r.First < 0 || r.First > r.Last {
			continue
		}
		s := template
		s.first = r.First
		s.last = r.Last
		s.deliveryCount = r.Count
		ascending = ascending && (len(spans) == 0 || spans[len(spans)-1].first <= s.first)
		spans = append(spans, s)
	}

	if !ascending {
		slices.SortStableFunc(spans, func(a, b leaseSpan) int { return cmp.Compare(a.first, b.first) })
	}

	kept := spans[:0]
	for _, s := range spans {
		if n := len(kept) - 1; n >= 0 {
			if s.first <= kept[n].last {
				if s.last <= kept[n].last {
					continue
				}
				s.first = kept[n].last + 1
			}
			if s.first == kept[n].last+1 && s.deliveryCount == kept[n].deliveryCount {
				kept[n].last = s.last
				continue
			}
		}

		kept = append(kept, s)
	}

	return kept
}

// firstSpanAtOrAfter returns the index of the first span that ends at or after offset.
func firstSpanAtOrAfter(spans []leaseSpan, offset int64) int {
	i, _ := slices.BinarySearchFunc(spans, offset, func(s leaseSpan, at int64) int {
		if s.last < at {
			return -1
		}
		return 1
	})
	return i
}
