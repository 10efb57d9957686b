package leases

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// partitionLeases is the state of one partition of a member. The lock of the member's connection guards it, and the
// callers of its methods hold that lock.
type partitionLeases struct {
	member      *Member
	owner       *leaseOwner
	shared      *sharePartition
	client      *policy.Client // the client that got the latest delivery
	partition   policy.PartitionID
	spans       []leaseSpan // sorted, without overlaps
	nextSweepAt time.Time   // when Sweep must look next; zero: no lock's end is known
	// when the first lock ended since the member's latest acknowledgement, or an earlier lock's end
	firstExpiredAt time.Time
	pendingAcks    int    // unanswered requests that acknowledge some of its offsets
	mark           uint64 // number of the last call that marked it
	heldIndex      int    // its index in the result of Held
	highestOffset  int64  // the highest offset that was delivered
	lastUse        uint64 // number of the latest delivery, from leaseOwner.uses
	removed        bool

	leftSessionAt time.Time // when the member last took the partition out of its share session, or just after a warm-up

	settled []policy.Piece // see settled_early.go; sorted, and without overlaps with each other or with spans

	spanMemory [1]leaseSpan // enough for a member that acknowledges all of a response before the next
}

// scratch is working memory for changing the spans of a partition. It is pooled, so that a connection keeps none.
type scratch struct{ spans []leaseSpan }

var scratchPool = sync.Pool{New: func() any { return new(scratch) }}

// removeFromTracker removes the partition from its member and from the tracker.
func (leases *partitionLeases) removeFromTracker() {
	m := leases.member
	leases.replaceSpans(nil)
	leases.setSettled(nil)
	leases.removed = true
	m.connection.tracker.unregisterPartition(leases)
	delete(m.partitions, leases.partition)
	m.lastFound = nil
	if len(m.partitions) == 0 {
		delete(m.connection.members, m.memberKey)
		m.updateConnIndex(false)
	}
}

// replaceSpans sets the spans, and updates all counts. It moves the spans, so that they no longer refer to records.
func (leases *partitionLeases) replaceSpans(spans []leaseSpan) {
	t := leases.member.connection.tracker
	for i := range spans {
		if b := spans[i].records; b != nil {
			b.spanRefs++
		}
	}

	for i := range leases.spans {
		b := leases.spans[i].records
		if b == nil {
			continue
		}
		b.spanRefs--
		if b.spanRefs == 0 {
			t.releaseBlob(b)
		}
	}

	if more := int64(len(spans) - len(leases.spans)); more != 0 {
		leases.owner.spans.Add(more)
		t.total.spans.Add(more)
	}

	clear(leases.spans)
	leases.spans = append(leases.spans[:0], spans...)
	clear(spans)
}

// addSpans adds delivered spans, which replace older ones with the same offsets.
func (leases *partitionLeases) addSpans(delivered []leaseSpan) {
	s := scratchPool.Get().(*scratch)
	defer scratchPool.Put(s)
	s.spans = overlaySpans(s.spans[:0], leases.spans, delivered)
	excess := max(0, len(s.spans)-MaxRanges) // the spans with the lowest offsets are usually the oldest
	clear(s.spans[:excess])
	leases.replaceSpans(s.spans[excess:])
}

// inlineRanges is how many ranges of a partition need no allocation.
const inlineRanges = 16

// editForwardedSpans calls edit for each part of a span that lies in a forwarded piece. If edit returns false, the part
// is removed. Other spans stay. pieces must be sorted and must not overlap.
func (leases *partitionLeases) editForwardedSpans(
	pieces []policy.Piece,
	edit func(*leaseSpan, offsetRange) (stays bool),
) {
	var memory [inlineRanges]offsetRange
	forwarded := memory[:0]
	for i := range pieces {
		if p := &pieces[i]; !p.Withheld {
			forwarded = append(forwarded, offsetRange{first: p.First, last: p.Last, ackType: p.Forwarded})
		}
	}
	leases.editSpansInRanges(forwarded, edit)
}

// editSpansInRanges is editForwardedSpans for ranges of offsets.
func (leases *partitionLeases) editSpansInRanges(
	ranges []offsetRange,
	edit func(*leaseSpan, offsetRange) (stays bool),
) {
	if len(leases.spans) == 0 {
		return
	}
	s := scratchPool.Get().(*scratch)
	defer scratchPool.Put(s)
	s.spans = splitAndEditSpans(s.spans[:0], leases.spans, ranges, edit)
	leases.replaceSpans(s.spans)
}
