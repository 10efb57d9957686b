package story

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	// maxWindow is more than any broker keeps in flight. An older offset only lacks its last line.
	maxWindow = 10_000
	// maxProgressEvents limits the memory of a Progress.
	maxProgressEvents = 20_000
)

// Mark is the delivery of an offset.
type Mark struct {
	Offset int64
	At     time.Time
}

// Progress is how far one group has come in one partition. It takes events in any order, and believes only deliveries and
// what the broker has accepted. The zero value has seen none.
type Progress struct {
	Lowest, Highest Mark // of all deliveries; valid if Started

	delivered, settled []offsetRange
	events             []*Event // those that may be about unsettled offsets
	compactAt          int      // the number of events at which to drop the others
}

// offsetRange includes both ends.
type offsetRange struct{ first, last int64 }

// Started reports whether the group has had a delivery.
func (p *Progress) Started() bool { return p != nil && len(p.delivered) > 0 }

// Add takes an event of the group and partition.
func (p *Progress) Add(e *Event) {
	for _, d := range deliveriesOf(e) {
		at := cmp.Or(d.Acquired, e.At())
		first, last := int64(d.First), int64(d.Last)
		if !p.Started() || first < p.Lowest.Offset || first == p.Lowest.Offset && at.Before(p.Lowest.At) {
			p.Lowest = Mark{first, at}
		}
		if !p.Started() || last > p.Highest.Offset || last == p.Highest.Offset && at.Before(p.Highest.At) {
			p.Highest = Mark{last, at}
		}
		p.delivered = append(p.delivered, offsetRange{first, last})
	}
	p.settled = append(p.settled, settledBy(e)...)
	p.events = append(p.events, e)
	if len(p.events) > p.compactAt {
		p.compact()
	}
}

func deliveriesOf(e *Event) []event.Delivery { return slices.Concat(e.Lease.Ranges, e.Ack.Delivery) }

// settledBy returns the offsets that an event settles for sure.
func settledBy(e *Event) (ranges []offsetRange) {
	for _, offset := range e.Lease.Markers {
		ranges = append(ranges, offsetRange{int64(offset), int64(offset)})
	}
	if e.Type == event.TypePresumedArchived {
		for _, d := range e.Lease.Ranges {
			ranges = append(ranges, offsetRange{int64(d.First), int64(d.Last)})
		}
	}
	if e.Type != event.TypeAck || e.Verdict.State != "accepted" {
		return ranges
	}
	sent := e.Ack.Forwarded.Ranges
	if e.Ack.Forwarded.Same {
		sent = e.Ack.Asked
	}
	for _, r := range sent {
		if !r.Superseded && (r.Type == "accept" || r.Type == "reject" || r.Type == "gap") {
			ranges = append(ranges, offsetRange{int64(r.First), int64(r.Last)})
		}
	}
	return ranges
}

// compact merges the ranges, and drops the events that are only about settled or long past offsets.
func (p *Progress) compact() {
	p.delivered = merged(p.delivered)
	p.settled = merged(p.settled)
	isOpen := func(d event.Delivery) bool {
		return int64(d.Last) >= p.Highest.Offset-maxWindow && len(without(offsetRange{int64(d.First), int64(d.Last)}, p.settled)) > 0
	}
	p.events = slices.DeleteFunc(p.events, func(e *Event) bool { return !slices.ContainsFunc(deliveriesOf(e), isOpen) })
	if len(p.events) > maxProgressEvents {
		slices.SortFunc(p.events, compareEvents)
		p.events = slices.Delete(p.events, 0, len(p.events)-maxProgressEvents)
	}
	p.compactAt = 2*len(p.events) + len(p.delivered) + len(p.settled) + 1000
}

// merged returns sorted ranges that neither overlap nor touch.
func merged(ranges []offsetRange) []offsetRange {
	slices.SortFunc(ranges, func(a, b offsetRange) int { return cmp.Compare(a.first, b.first) })
	result := ranges[:0]
	for _, r := range ranges {
		if n := len(result) - 1; n >= 0 && r.first-1 <= result[n].last {
			result[n].last = max(result[n].last, r.last)
		} else {
			result = append(result, r)
		}
	}
	return result
}

// without returns the parts of a range that are not in some merged ranges.
func without(r offsetRange, others []offsetRange) (rest []offsetRange) {
	from := sort.Search(len(others), func(i int) bool { return others[i].last >= r.first })
	for _, other := range others[from:] {
		if other.first > r.last {
			break
		}
		if other.first > r.first {
			rest = append(rest, offsetRange{r.first, other.first - 1})
		}
		if other.last >= r.last {
			return rest
		}
		r.first = other.last + 1
	}
	return append(rest, r)
}

// unsettled returns the delivered offsets from one on that are not known to be settled.
func (p *Progress) unsettled(from int64) (ranges []offsetRange) {
	p.compact()
	from = max(from, p.Highest.Offset-maxWindow)
	for _, r := range p.delivered {
		if r.last >= from {
			ranges = append(ranges, without(offsetRange{max(r.first, from), r.last}, p.settled)...)
		}
	}
	return ranges
}

// Oldest returns the story of the lowest offset, from one on, that a member holds or that waits for its next delivery. It
// returns nil if there is none.
func (p *Progress) Oldest(from int64, log Log) *Story {
	const maxTries = 100 // each costs a pass over the events
	if !p.Started() {
		return nil
	}
	ranges := p.unsettled(from)
	for _, r := range ranges[:min(len(ranges), maxTries)] {
		for _, s := range Tell(r.first, p.events, log) {
			if !s.State.Settled() {
				return s
			}
		}
	}
	return nil
}
