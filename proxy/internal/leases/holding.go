package leases

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// holding is the state of one partition of a member. The lock of the member's connection guards it, and the callers of
// its methods hold that lock.
type holding struct {
	member    *Member
	owner     *owner
	shared    *sharePartition
	client    *policy.Client // the client that got the latest delivery
	partition policy.PartitionID
	spans     []span    // sorted, without overlaps
	due       time.Time // when Sweep must look next; zero: no lock's end is known
	expired   time.Time // when the first lock ended since the member's latest acknowledgement, or an earlier lock's end
	asked     int       // unanswered requests that acknowledge some of its offsets
	mark      uint64    // number of the last call that marked it
	place     int       // its index in the result of Held
	highest   int64     // the highest offset that was delivered
	used      uint64    // number of the latest delivery, from owner.uses
	forgotten bool

	leftSession time.Time // when the member last took the partition out of its share session, or just after a warm-up

	settled []policy.Piece // see settled_early.go; sorted, and without overlaps with each other or with spans

	spanMemory [1]span // enough for a member that acknowledges all of an answer before the next
}

// scratch is working memory for changing the spans of a partition. It is pooled, so that a connection keeps none.
type scratch struct{ spans []span }

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// forget removes the partition from its member and from the tracker.
func (h *holding) forget() {
	m := h.member
	h.replace(nil)
	h.setSettled(nil)
	h.forgotten = true
	m.connection.tracker.unregister(h)
	delete(m.holdings, h.partition)
	m.latest = nil
	if len(m.holdings) == 0 {
		delete(m.connection.members, m.name)
		m.index(false)
	}
}

// replace sets the spans, and updates all counts. It moves the spans, so that they no longer refer to records.
func (h *holding) replace(spans []span) {
	t := h.member.connection.tracker
	for i := range spans {
		if b := spans[i].records; b != nil {
			b.spans++
		}
	}
	for i := range h.spans {
		b := h.spans[i].records
		if b == nil {
			continue
		}
		b.spans--
		if b.spans == 0 {
			t.drop(b)
		}
	}
	if more := int64(len(spans) - len(h.spans)); more != 0 {
		h.owner.spans.Add(more)
		t.total.spans.Add(more)
	}
	clear(h.spans)
	h.spans = append(h.spans[:0], spans...)
	clear(spans)
}

// add adds delivered spans, which replace older ones with the same offsets.
func (h *holding) add(delivered []span) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.spans = overlay(s.spans[:0], h.spans, delivered)
	excess := max(0, len(s.spans)-MaxRanges) // the spans with the lowest offsets are usually the oldest
	clear(s.spans[:excess])
	h.replace(s.spans[excess:])
}

// usualRanges is how many ranges of a partition need no allocation.
const usualRanges = 16

// change calls edit for each part of a span that lies in a forwarded piece. If edit returns false, the part is removed.
// Other spans stay. pieces must be sorted and must not overlap.
func (h *holding) change(pieces []policy.Piece, edit func(*span, offsets) (stays bool)) {
	var memory [usualRanges]offsets
	forwarded := memory[:0]
	for i := range pieces {
		if p := &pieces[i]; !p.Withheld {
			forwarded = append(forwarded, offsets{p.First, p.Last, p.Forwarded})
		}
	}
	h.changeOffsets(forwarded, edit)
}

// changeOffsets is editForwardedSpans for ranges of offsets.
func (h *holding) changeOffsets(ranges []offsets, edit func(*span, offsets) (stays bool)) {
	if len(h.spans) == 0 {
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.spans = carve(s.spans[:0], h.spans, ranges, edit)
	h.replace(s.spans)
}
