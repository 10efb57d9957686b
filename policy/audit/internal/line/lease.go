package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// With these limits, a line about leases stays below MaxLine even with the longest ranges and names.
const (
	maxLeaseRangesPerLine = 20   // ranges
	maxMarkersBytes       = 2048 // bytes
)

// leaseEvent is one event about leases of a partition.
type leaseEvent struct {
	typ       tally.Type
	target    record.Target
	topicName string
	limit     policy.DeliveryLimit
	at        record.Time
	reason    string // why the leases ended
	ranges    []record.Delivery
	markers   []int64
}

// writeAcquireOrLapseEvents writes the event for a delivery, or the events for leases that lapsed.
func (f *Formatter) writeAcquireOrLapseEvents() {
	l := &f.record.Lease
	f.deliveries = join.Coalesce(f.deliveries[:0], l.Deliveries)
	e := leaseEvent{
		target:    l.Target,
		topicName: join.TopicName(f.record, l.Topic, f.lookup),
		limit:     f.record.Limit,
		at:        l.At,
	}

	if !l.Lapsed {
		e.typ = tally.Acquire
		e.ranges = f.deliveries
		e.markers = l.Markers
		f.writeLeaseEvent(&e)
		return
	}

	comesAgain := l.Reason == policy.Redelivered || l.Reason == policy.LeaderChanged
	var lapsed, archived []record.Delivery
	for _, d := range f.deliveries {
		if !comesAgain && join.IsLastDelivery(&d, e.limit) {
			archived = append(archived, d)
		} else {
			lapsed = append(lapsed, d)
		}
	}

	e.reason = wiring.LeaseReasons[l.Reason]
	e.typ = tally.LeaseLapsed
	e.ranges = lapsed
	f.writeLeaseEvent(&e)
	e.typ = tally.PresumedArchived
	e.ranges = archived
	f.writeLeaseEvent(&e)
}

// writeLeaseEvent writes an event with a line for each maxLeaseRangesPerLine ranges. Without ranges it writes nothing.
func (f *Formatter) writeLeaseEvent(e *leaseEvent) {
	if len(e.ranges) == 0 {
		return
	}

	f.beginEvent(e.typ, e.at.Wall(), f.record.Actor.Group)
	parts := (len(e.ranges) + maxLeaseRangesPerLine - 1) / maxLeaseRangesPerLine
	for i := range parts {
		ranges := e.ranges[i*maxLeaseRangesPerLine : min((i+1)*maxLeaseRangesPerLine, len(e.ranges))]
		f.beginLine(e.typ, i+1, parts)
		f.writeEventTime(e.at.Wall())
		f.writeProxyActorTarget(&f.out, &e.target, e.topicName)

		if actor := &f.record.Actor; actor.Conn != nil {
			f.out.writeConnectionID(`,"lease":{"connection":`, actor)
		} else {
			f.out.writeNull(`,"lease":{"connection":`)
		}
		if e.typ == tally.Acquire {
			f.writeAcquiredLeaseFields(e, ranges)
		} else {
			f.writeEndedLeaseFields(e, ranges)
		}

		f.out.writeRaw("}")
		f.endLine()
	}
}

// writeAcquiredLeaseFields appends the fields of "lease" for a delivery.
func (f *Formatter) writeAcquiredLeaseFields(e *leaseEvent, ranges []record.Delivery) {
	out := &f.out
	out.writeRaw(`,"ranges":[`)
	f.writeDeliveryRanges(out, ranges, record.Time{})
	out.writeOffset(`],"records":`, join.CountOffsets(ranges))
	out.writeDeliveryLimit(e.limit)
	out.writeTxnMarkers(e.markers, ranges)

	if ms := f.record.ThrottleMs; ms > 0 {
		out.writeInt(`,"throttle_ms":`, ms)
	}
	if ranges[0].Locked {
		out.writeInt(`,"lock_timeout_ms":`, ranges[0].Lock.Milliseconds())
	} else {
		out.writeNull(`,"lock_timeout_ms":`)
	}
}

// writeEndedLeaseFields appends the fields of "lease" for leases that are over.
func (f *Formatter) writeEndedLeaseFields(e *leaseEvent, ranges []record.Delivery) {
	out := &f.out
	out.writeRaw(`,"ranges":[`)
	f.writeDeliveryRanges(out, ranges, e.at)
	out.writeOffset(`],"records":`, join.CountOffsets(ranges))
	out.writeUnescapedString(`,"reason":`, e.reason)

	if e.reason == event.ReasonRedelivered {
		out.writeRaw(`,"confidence":"confirmed"`)
	} else {
		out.writeRaw(`,"confidence":"inferred"`)
	}
	if e.typ == tally.PresumedArchived {
		out.writeInt(`,"assumed_limit":`, int64(e.limit.Count))
	}
	out.writeDeliveryLimit(e.limit)
}

// writeDeliveryRanges appends ranges that were delivered. endedAt is when they were acknowledged or lapsed, and zero in
// an event about the delivery itself.
func (f *Formatter) writeDeliveryRanges(b *jsonBuffer, deliveries []record.Delivery, endedAt record.Time) {
	start := b.len()
	for i := range deliveries {
		d := &deliveries[i]
		b.writeCommaUnlessFirst(start)
		b.writeOffset(`{"first":`, d.First)
		b.writeOffset(`,"last":`, d.Last)
		b.writeInt(`,"count":`, int64(d.Count))

		if !endedAt.IsZero() {
			b.writeTime(`,"acquired":`, d.Acquired.Wall(), &f.acquisitionTimes)
			b.writeMillis(`,"held_ms":`, endedAt.Sub(d.Acquired))
			if d.Locked {
				b.writeMillis(`,"lock_ms":`, d.Lock)
			} else {
				b.writeNull(`,"lock_ms":`)
			}
		}
		b.writeRaw("}")
	}
}

// writeDeliveryLimit appends a limit and how it is known, unless it is zero.
func (b *jsonBuffer) writeDeliveryLimit(limit policy.DeliveryLimit) {
	if limit.Count != 0 {
		b.writeInt(`,"delivery_limit":`, int64(limit.Count))
		b.writeString(`,"limit_source":`, string(limit.Source))
	}
}

// writeTxnMarkers appends the transaction markers within ranges, as far as a line has room for them.
func (b *jsonBuffer) writeTxnMarkers(offsets []int64, ranges []record.Delivery) {
	start := b.len()
	prefix := `,"markers":[`
	for _, offset := range offsets {
		if b.len()-start >= maxMarkersBytes {
			break
		}
		if slices.ContainsFunc(ranges, func(d record.Delivery) bool { return d.First <= offset && offset <= d.Last }) {
			b.writeOffset(prefix, offset)
			prefix = ","
		}
	}

	if b.len() > start {
		b.writeRaw("]")
	}
}
