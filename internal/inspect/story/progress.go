package story

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	// maxWindow is more than any broker keeps in flight. An older offset only lacks its last event.
	maxWindow = 10_000
	// maxProgressEvents limits the memory of a Progress.
	maxProgressEvents = 20_000
)

// Mark is the delivery of an offset.
type Mark struct {
	Offset int64
	At     time.Time
}

// Progress is how far one group has come in one partition. It takes events in any order, and believes only deliveries
// and what the broker has accepted. The zero value has seen none.
type Progress struct {
	Lowest, Highest Mark // the lowest and highest delivered offsets; valid if Started

	delivered, settled ranges.Set
	events             []*Event // those that may be about unsettled offsets
	compactAt          int      // the number of events at which to drop the others
}

// Started reports whether the group has had a delivery.
func (p *Progress) Started() bool { return p != nil && p.delivered.Len() > 0 }

// Add takes an event of the group and partition.
func (p *Progress) Add(e *Event) {
	for _, d := range deliveryRangesInEvent(e) {
		at := cmp.Or(d.Acquired, e.At())
		first := int64(d.First)
		last := int64(d.Last)

		isNewLowest := first < p.Lowest.Offset || (first == p.Lowest.Offset && at.Before(p.Lowest.At))
		if !p.Started() || isNewLowest {
			p.Lowest = Mark{Offset: first, At: at}
		}

		isNewHighest := last > p.Highest.Offset || (last == p.Highest.Offset && at.Before(p.Highest.At))
		if !p.Started() || isNewHighest {
			p.Highest = Mark{Offset: last, At: at}
		}
		addClampedRange(&p.delivered, d.First, d.Last)
	}

	p.recordSettledOffsets(e)
	p.events = append(p.events, e)
	if len(p.events) > p.compactAt {
		p.dropSettledEvents()
	}
}

func deliveryRangesInEvent(e *Event) []event.Delivery {
	return slices.Concat(e.Lease.Ranges, e.Ack.Delivery)
}

// recordSettledOffsets adds the offsets that an event settles for sure.
func (p *Progress) recordSettledOffsets(e *Event) {
	for _, offset := range e.Lease.Markers {
		addClampedRange(&p.settled, offset, offset)
	}

	if e.Type == event.TypePresumedArchived {
		for _, d := range e.Lease.Ranges {
			addClampedRange(&p.settled, d.First, d.Last)
		}
	}
	if e.Type != event.TypeAck || e.Verdict.State != "accepted" {
		return
	}

	sent := e.Ack.Forwarded.Ranges
	if e.Ack.Forwarded.Same {
		sent = e.Ack.Asked
	}

	for _, r := range sent {
		settles := r.Type == "accept" || r.Type == "reject" || r.Type == "gap"
		if settles && !r.Superseded {
			addClampedRange(&p.settled, r.First, r.Last)
		}
	}
}

// addClampedRange adds a range of an event, which may be damaged, to a set.
func addClampedRange(set *ranges.Set, first, last event.Offset) {
	set.Set(max(int64(first), 0), min(int64(last), ranges.Max), true)
}

// dropSettledEvents drops the events that are only about settled or long past offsets.
func (p *Progress) dropSettledEvents() {
	isOpen := func(d event.Delivery) bool {
		return len(p.unsettledRanges(int64(d.First), int64(d.Last))) > 0
	}
	p.events = slices.DeleteFunc(p.events, func(e *Event) bool {
		return !slices.ContainsFunc(deliveryRangesInEvent(e), isOpen)
	})
	if len(p.events) > maxProgressEvents {
		slices.SortFunc(p.events, compareEvents)
		p.events = slices.Delete(p.events, 0, len(p.events)-maxProgressEvents)
	}
	p.compactAt = 2*len(p.events) + 1000
}

// unsettledRanges returns the delivered offsets from first to last that are not known to be settled, and not long past.
func (p *Progress) unsettledRanges(first, last int64) (open []ranges.Run[bool]) {
	for delivered := range p.delivered.Within(max(first, p.Highest.Offset-maxWindow), min(last, ranges.Max)) {
		for settled := range p.settled.Within(delivered.First, delivered.Last) {
			if delivered.Value && !settled.Value {
				open = append(open, settled)
			}
		}
	}
	return open
}

// OldestUnsettled returns the story of the lowest offset, at or after from, that a member holds or that waits for its
// next delivery. It returns nil if there is none.
func (p *Progress) OldestUnsettled(from int64, log Log) *Story {
	const maxTries = 100 // each costs a pass over the events
	if !p.Started() {
		return nil
	}

	p.dropSettledEvents()
	open := p.unsettledRanges(from, ranges.Max)
	for _, r := range open[:min(len(open), maxTries)] {
		for _, s := range Build(r.First, p.events, log) {
			if !s.State.Settled() {
				return s
			}
		}
	}
	return nil
}
