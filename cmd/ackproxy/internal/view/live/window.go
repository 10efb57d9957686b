package live

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

const (
	// settled records to keep before the first open one, so that records do not vanish while somebody looks at them
	settledTrailRecords = 300
	maxWindowRecords    = 1 << 14 // maximum number of records after that; brokers allow fewer in flight
)

// delivery is the latest delivery of some records, with its result. The zero value means that no event mentions the
// records.
type delivery struct {
	story.Latest
	holder *member
}

// deliveryRange is a range of records with the same delivery and state.
type deliveryRange struct {
	first, last int64
	delivery
}

func (r *deliveryRange) recordCount() int64 { return r.last - r.first + 1 }

// partitionWindow is a share partition: the records in flight, and a few before them.
type partitionWindow struct {
	lastEventAt micros.Time // time of its latest event

	id           string
	group, topic string
	topicID      string
	partition    int32
	ranges       []deliveryRange // ascending, without overlaps
	lockMs       int64           // lock duration in milliseconds
	version      int64           // number of changes
	recent       minuteCounts
	scratch      []deliveryRange
	size         int // events that the ranges retain
	evicted      evictedOffsets
	failedBelow  int64 // no record from this offset on is among the group's failed records
	facts        *groupFacts
	streams      map[string]bool // that have served the group with the topic
	// when the first lock expires, at the time of the last overview; 0 if nothing is held
	firstLockExpiry micros.Time
	// when the oldest held record was delivered, as of the last overview; 0 if nothing is held
	oldestHeldSince micros.Time
}

// updateRanges calls change for each range between two offsets. change returns the new delivery. Unknown offsets come
// with the zero delivery. If change returns that again, they stay unknown.
func (w *partitionWindow) updateRanges(first, last int64, change func(deliveryRange) delivery) {
	i, _ := slices.BinarySearchFunc(w.ranges, first, func(r deliveryRange, at int64) int {
		if r.last < at {
			return -1
		}
		return 1
	})

	i = max(0, i-1) // the neighbours may now be equal
	w.scratch = w.scratch[:0]
	next := first
	j := i
	for ; j < len(w.ranges); j++ {
		r := w.ranges[j]
		if r.first > last {
			break
		}
		if r.last < first {
			w.appendToScratch(r)
			continue
		}
		if r.first < first {
			w.appendToScratch(deliveryRange{first: r.first, last: first - 1, delivery: r.delivery})
		}

		if r.first > next {
			w.appendToScratch(deliveryRange{
				first:    next,
				last:     r.first - 1,
				delivery: change(deliveryRange{first: next, last: r.first - 1}),
			})
		}

		in := deliveryRange{first: max(r.first, first), last: min(r.last, last), delivery: r.delivery}
		w.appendToScratch(deliveryRange{first: in.first, last: in.last, delivery: change(in)})
		if r.last > last {
			w.appendToScratch(deliveryRange{first: last + 1, last: r.last, delivery: r.delivery})
		}
		next = in.last + 1
	}

	if next <= last {
		w.appendToScratch(deliveryRange{
			first:    next,
			last:     last,
			delivery: change(deliveryRange{first: next, last: last}),
		})
	}

	if j < len(w.ranges) {
		w.appendToScratch(w.ranges[j])
		j++
	}

	w.size += countRetainedEvents(w.scratch) - countRetainedEvents(w.ranges[i:j])
	w.ranges = slices.Replace(w.ranges, i, j, w.scratch...)
	w.version++
}

func countRetainedEvents(runs []deliveryRange) (n int) {
	for i := range runs {
		n += runs[i].Size()
	}
	return n
}

// appendToScratch appends a range, and joins it with the previous one if possible.
func (w *partitionWindow) appendToScratch(r deliveryRange) {
	if r.Size() == 0 {
		return
	}
	if n := len(w.scratch) - 1; n >= 0 && w.scratch[n].last+1 == r.first && w.scratch[n].delivery == r.delivery {
		w.scratch[n].last = r.last
		return
	}
	w.scratch = append(w.scratch, r)
}

// unsettledBounds returns the first open record and the last delivered one. If no record is open, first is last + 1.
func (w *partitionWindow) unsettledBounds(scope *story.Scope) (first, last int64) {
	if len(w.ranges) == 0 {
		return 0, -1
	}
	last = w.ranges[len(w.ranges)-1].last
	for i := range w.ranges {
		if s := w.ranges[i].Result(scope).State; s == story.Acquired || s.Waiting() {
			return w.ranges[i].first, last
		}
	}
	return last + 1, last
}

// evictOldRecords drops records far before the first open one.
func (w *partitionWindow) evictOldRecords(scope *story.Scope) {
	first, last := w.unsettledBounds(scope)
	from := max(first-settledTrailRecords, last-maxWindowRecords)
	for len(w.ranges) > 0 && w.ranges[0].first < from {
		r := &w.ranges[0]
		if r.Result(scope).State.Settled() {
			w.evicted.addRange(r.first, min(r.last, from-1), r.Changed)
		}
		if r.last >= from {
			r.first = from
			return
		}
		w.size -= r.Size()
		*r, w.ranges = deliveryRange{}, w.ranges[1:]
	}
}

// minuteCounts counts what happened in the last ten minutes, for each minute.
type minuteCounts struct {
	minute int64 // minute of the latest count
	counts [10]tally
}

type tally struct{ Lapsed, Refused, Again int64 }

// countersAt returns the counters for a time.
func (m *minuteCounts) countersAt(t time.Time) *tally {
	n := int64(len(m.counts))
	minute := t.Unix() / 60
	for ; m.minute < minute; m.minute++ {
		if minute-m.minute > n {
			m.minute = minute - n
		}
		m.counts[(m.minute+1)%n] = tally{}
	}
	return &m.counts[max(minute, m.minute-n+1)%n]
}

func (m *minuteCounts) sum(now time.Time) (all tally) {
	m.countersAt(now)
	for _, c := range m.counts {
		all.Lapsed = all.Lapsed + c.Lapsed
		all.Refused = all.Refused + c.Refused
		all.Again = all.Again + c.Again
	}
	return all
}
