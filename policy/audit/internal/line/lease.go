package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// LeaseReasons has the value of lease.reason for each policy.LapseReason.
var LeaseReasons = [...]string{
	policy.LockExpired: event.ReasonLockTimeout, policy.SessionClosed: event.ReasonSessionClosed,
	policy.ConnectionClosed: event.ReasonConnectionClosed, policy.ProxyStopped: event.ReasonProxyStopped,
	policy.Redelivered: event.ReasonRedelivered, policy.BrokerClosed: event.ReasonBrokerClosed,
	policy.LeaderChanged: event.ReasonLeaderChanged,
}

// With these limits, a line about leases stays below MaxLine even with the longest ranges and names.
const (
	maxLeases   = 20   // ranges
	markersRoom = 2048 // bytes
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

// lease writes the event for a delivery, or the events for leases that lapsed.
func (f *Formatter) lease() {
	l := &f.record.Lease
	f.deliveries = join.Coalesce(f.deliveries[:0], l.Deliveries)
	e := leaseEvent{target: l.Target, topicName: join.TopicName(f.record, l.Topic, f.lookup), limit: f.record.Limit, at: l.At}
	if !l.Lapsed {
		e.typ = tally.Acquire
		e.ranges = f.deliveries
		e.markers = l.Markers
		f.leaseEvent(&e)
		return
	}

	comesAgain := l.Why == policy.Redelivered || l.Why == policy.LeaderChanged
	var lapsed, archived []record.Delivery
	for _, d := range f.deliveries {
		if !comesAgain && join.IsLast(&d, e.limit) {
			archived = append(archived, d)
		} else {
			lapsed = append(lapsed, d)
		}
	}
	e.reason = LeaseReasons[l.Why]
	e.typ = tally.LeaseLapsed
	e.ranges = lapsed
	f.leaseEvent(&e)
	e.typ = tally.PresumedArchived
	e.ranges = archived
	f.leaseEvent(&e)
}

// leaseEvent writes an event with a line for each maxLeases ranges. Without ranges it writes nothing.
func (f *Formatter) leaseEvent(e *leaseEvent) {
	if len(e.ranges) == 0 {
		return
	}
	f.beginEvent(e.typ, e.at.Wall(), f.record.Actor.Group)
	parts := (len(e.ranges) + maxLeases - 1) / maxLeases
	for i := range parts {
		ranges := e.ranges[i*maxLeases : min((i+1)*maxLeases, len(e.ranges))]
		f.beginLine(e.typ, i+1, parts)
		f.eventTime(e.at.Wall())
		f.parties(&f.out, &e.target, e.topicName)
		if actor := &f.record.Actor; actor.Conn != nil {
			f.out.connection(`,"lease":{"connection":`, actor)
		} else {
			f.out.null(`,"lease":{"connection":`)
		}
		if e.typ == tally.Acquire {
			f.acquired(e, ranges)
		} else {
			f.ended(e, ranges)
		}
		f.out.raw("}")
		f.endLine()
	}
}

// acquired appends the members of "lease" for a delivery.
func (f *Formatter) acquired(e *leaseEvent, ranges []record.Delivery) {
	out := &f.out
	out.raw(`,"ranges":[`)
	f.deliveryRanges(out, ranges, record.Time{})
	out.offset(`],"records":`, join.Delivered(ranges))
	out.deliveryLimit(e.limit)
	out.markers(e.markers, ranges)
	if ms := f.record.ThrottleMs; ms > 0 {
		out.int(`,"throttle_ms":`, ms)
	}
	if ranges[0].Locked {
		out.int(`,"lock_timeout_ms":`, ranges[0].Lock.Milliseconds())
	} else {
		out.null(`,"lock_timeout_ms":`)
	}
}

// ended appends the members of "lease" for leases that are over.
func (f *Formatter) ended(e *leaseEvent, ranges []record.Delivery) {
	out := &f.out
	out.raw(`,"ranges":[`)
	f.deliveryRanges(out, ranges, e.at)
	out.offset(`],"records":`, join.Delivered(ranges))
	out.word(`,"reason":`, e.reason)
	if e.reason == event.ReasonRedelivered {
		out.raw(`,"confidence":"confirmed"`)
	} else {
		out.raw(`,"confidence":"inferred"`)
	}
	if e.typ == tally.PresumedArchived {
		out.int(`,"assumed_limit":`, int64(e.limit.Count))
	}
	out.deliveryLimit(e.limit)
}

// deliveryRanges appends ranges that were delivered. endedAt is when they were acknowledged or lapsed, and zero in an event about the delivery itself.
func (f *Formatter) deliveryRanges(b *buffer, all []record.Delivery, ended record.Time) {
	start := b.len()
	for i := range all {
		d := &all[i]
		b.comma(start)
		b.offset(`{"first":`, d.First)
		b.offset(`,"last":`, d.Last)
		b.int(`,"count":`, int64(d.Count))
		if !ended.IsZero() {
			b.time(`,"acquired":`, d.Acquired.Wall(), &f.acquisitions)
			b.millis(`,"held_ms":`, ended.Sub(d.Acquired))
			if d.Locked {
				b.millis(`,"lock_ms":`, d.Lock)
			} else {
				b.null(`,"lock_ms":`)
			}
		}
		b.raw("}")
	}
}

// deliveryLimit appends a limit and how it is known, unless it is zero.
func (b *buffer) deliveryLimit(limit policy.DeliveryLimit) {
	if limit.Count != 0 {
		b.int(`,"delivery_limit":`, int64(limit.Count))
		b.text(`,"limit_source":`, string(limit.Source))
	}
}

// markers appends the transaction markers within ranges, as far as a line has room for them.
func (b *buffer) markers(offsets []int64, ranges []record.Delivery) {
	start := b.len()
	before := `,"markers":[`
	for _, offset := range offsets {
		if b.len()-start >= markersRoom {
			break
		}
		if slices.ContainsFunc(ranges, func(d record.Delivery) bool { return d.First <= offset && offset <= d.Last }) {
			b.offset(before, offset)
			before = ","
		}
	}
	if b.len() > start {
		b.raw("]")
	}
}
