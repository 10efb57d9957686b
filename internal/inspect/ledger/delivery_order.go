package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file tells which of two deliveries of a record came later. Logs are read in any order, a reset of the group
// starts the delivery counts again, and the clocks of two proxies differ.

const (
	maxClockSkew     = micros.Duration(story.MaxSkew / time.Microsecond)
	maxResponseDelay = micros.Duration(story.MaxResponseDelay / time.Microsecond)
)

// deliveryStamp places a delivery among the other deliveries of its record.
type deliveryStamp struct {
	from, to      micros.Time // the same time, until stamps are merged
	proxy         string      // whose clock that is; empty for several
	deliveryCount uint8
}

func newDeliveryStamp(m *Member, at micros.Time, deliveryCount uint8) deliveryStamp {
	return deliveryStamp{from: at, to: at, proxy: m.Client.Proxy, deliveryCount: deliveryCount}
}

// stampOf has the time of the acknowledgement that has ended a delivery. Any other end can be noticed long after the
// next delivery, so the time of the delivery stands in for it.
func (b *Batch) stampOf(delivery *deliveryRange, status *story.LeaseStatus) deliveryStamp {
	at := b.Acquired
	if status.AckApplied {
		at = status.Changed
	}
	return newDeliveryStamp(b.Member, at, delivery.deliveryCount)
}

func (s deliveryStamp) hasClockOf(other deliveryStamp) bool {
	return s.proxy != "" && s.proxy == other.proxy
}

// compareByClock returns 0 unless the clocks put one delivery after the other by more than a margin.
func compareByClock(a, b deliveryStamp, margin micros.Duration) int {
	if !a.hasClockOf(b) {
		margin = max(margin, maxClockSkew)
	}
	switch {
	case a.from > b.to.Add(margin):
		return 1
	case b.from > a.to.Add(margin):
		return -1
	}
	return 0
}

// compareDeliveries is positive if a came after b, negative if it came before, and 0 if nobody can tell.
func (h deliveryHistory) compareDeliveries(a, b deliveryStamp) int {
	if h.hasRestarted {
		return compareByClock(a, b, 0)
	}

	// The counts decide, because a response can be late. No response is as late as the deliveries after a reset whose
	// first delivery the logs lack.
	byClock := compareByClock(a, b, maxResponseDelay)
	return cmp.Or(byClock, cmp.Compare(a.deliveryCount, b.deliveryCount))
}

// stampMap has a stamp for each of some records. It may also have one for other records, so its user must know which.
type stampMap struct{ ranges.Map[deliveryStamp] }

// add sets the stamp of some records, unless they have a later one. It returns by how many runs m has grown.
func (m *stampMap) add(first, last int64, stamp deliveryStamp, haveStamps bool) (grown int) {
	if !haveStamps {
		return m.Set(first, last, stamp)
	}
	for r := range m.Within(first, last) {
		if stamp.to > r.Value.to {
			grown += m.Set(r.First, r.Last, stamp)
		}
	}
	return grown
}

// mergeCloseStamps joins the neighbours that are closest in time. So the deliveries before and after a
// reset are the last to join, and then their order is unknown, not wrong.
func (m *stampMap) mergeCloseStamps() {
	runs := slices.Collect(m.All())
	if len(runs) < 2 {
		return
	}

	lengths := make([]micros.Duration, len(runs)-1)
	for i := range lengths {
		both := runs[i].Value.with(runs[i+1].Value)
		lengths[i] = both.to.Sub(both.from)
	}
	slices.Sort(lengths)
	maxLength := lengths[len(lengths)*3/4]

	*m = stampMap{}
	open := runs[0]
	for _, r := range runs[1:] {
		if both := open.Value.with(r.Value); both.to.Sub(both.from) <= maxLength {
			open = ranges.Run[deliveryStamp]{First: open.First, Last: r.Last, Value: both}
			continue
		}
		m.Set(open.First, open.Last, open.Value)
		open = r
	}
	m.Set(open.First, open.Last, open.Value)
}

// evictBefore drops old stamps. The zero stamp is earlier than all others.
func (m *stampMap) evictBefore(at micros.Time) {
	for r := range m.Within(0, ranges.Max) {
		if r.Value.to > 0 && r.Value.to < at {
			m.Set(r.First, r.Last, deliveryStamp{})
		}
	}
}

// with returns a stamp that is true of both deliveries.
func (s deliveryStamp) with(other deliveryStamp) deliveryStamp {
	both := deliveryStamp{
		from:          min(s.from, other.from),
		to:            max(s.to, other.to),
		deliveryCount: max(s.deliveryCount, other.deliveryCount),
	}
	if s.hasClockOf(other) {
		both.proxy = s.proxy
	}
	return both
}
