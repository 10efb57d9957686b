package audit

import (
	"slices"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// leaseEvent is one event about leases of a partition.
type leaseEvent struct {
	typ     eventType
	events  uint64          // 0 if another event of the same request is counted
	request *policy.Request // says which member held the leases
	target  target
	at      time.Time
	reason  string // why the leases ended
	ranges  []policy.Acquisition
	markers []int64
}

// lease writes the events for a delivery, or for leases that lapsed.
func (w *writer) lease(l *lease) {
	if l.report != nil {
		w.deadLetterReport(l.report, l.at)
		return
	}
	w.limit = l.limit
	r := &w.holder
	r.Conn, r.Principal, r.Software = l.Client.Conn, l.Client.Principal, l.Client.Software
	r.GroupID, r.MemberID = append(r.GroupID[:0], l.Group...), append(r.MemberID[:0], l.Member...)
	if r.ClientID = append(r.ClientID[:0], l.Client.ClientID...); len(r.ClientID) == 0 {
		r.ClientID = nil // written as null
	}
	e := leaseEvent{typ: shareAcquire, events: 1, request: r, target: target{l.TopicID, l.Partition}, at: l.at, ranges: l.Acquired, markers: l.Markers}
	if !l.lapsed {
		w.leaseLines(&e)
		return
	}
	e.typ, e.reason = leaseLapsed, leaseReasons[l.why]
	e.ranges = slices.DeleteFunc(slices.Clone(l.Acquired), func(a policy.Acquisition) bool { return l.last(a) })
	w.leaseLines(&e)
	e.typ = presumedArchived
	e.ranges = slices.DeleteFunc(l.Acquired, func(a policy.Acquisition) bool { return !l.last(a) })
	w.leaseLines(&e)
}

// released writes an event for records that were released after their last delivery. The broker will not deliver them
// again.
func (w *writer) released(o *policy.Outcome, head *entry) {
	if head.held == nil || o.Request.Carrier == policy.TxnShareAcknowledge || // it takes effect only when the transaction ends
		!slices.ContainsFunc(head.held.Acquired, func(a policy.Acquisition) bool { return isLast(a, w.limit) }) {
		return
	}
	e := leaseEvent{typ: presumedArchived, request: &o.Request, target: head.target, at: eventTime(o), reason: releasedAtLimit}
	forwarded := func(s span) {
		for _, a := range within(head.held.Acquired, s) {
			if s.kind == policy.Release && isLast(a, w.limit) {
				a.First, a.Last = max(a.First, s.first), min(a.Last, s.last)
				e.ranges = append(e.ranges, a)
			}
		}
	}
	if head.edited == nil {
		w.join.each(head, func(a asked) {
			if !a.malformed && !a.superseded {
				forwarded(a.span)
			}
		})
	} else {
		for i := range head.pieces {
			if p := &head.pieces[i]; !p.Withheld {
				forwarded(span{p.First, p.Last, p.Forwarded})
			}
		}
	}
	w.leaseLines(&e)
}

// leaseLines writes an event with a line for each maxLeases ranges. Without ranges it writes nothing.
func (w *writer) leaseLines(e *leaseEvent) {
	if len(e.ranges) == 0 {
		return
	}
	w.ids.next(e.at)
	parts := (len(e.ranges) + maxLeases - 1) / maxLeases
	for part := 1; part <= parts; part++ {
		shown := part
		if parts == 1 {
			shown = 0
		}
		dst := w.open(w.buf, e.typ, shown, parts)
		dst = append(dst, `,"time":{"event":`...)
		dst = w.stamp.append(dst, e.at)
		dst = append(dst, '}')
		dst = w.proxy(dst, e.request.Conn)
		dst = w.actor(dst, e.request)
		dst = w.target(dst, e.request, &e.target)
		n := min(len(e.ranges), maxLeases)
		w.buf = append(w.leases(dst, e, e.ranges[:n]), "}}\n"...)
		e.ranges = e.ranges[n:]
		w.lineOf(e.typ, e.events, e.at, e.request.GroupID)
		e.events = 0 // the first line counts the event
	}
}

// leases appends the member "lease", except for its end.
func (f *formatter) leases(dst []byte, e *leaseEvent, ranges []policy.Acquisition) []byte {
	dst = append(dst, `,"lease":{"connection":`...)
	dst = appendText(dst, e.request.Conn.ID)
	dst = append(dst, `,"ranges":[`...)
	if e.typ == shareAcquire {
		dst = f.deliveries(dst, ranges, time.Time{})
	} else {
		dst = f.deliveries(dst, ranges, e.at)
	}
	dst = append(dst, `],"records":`...)
	dst = appendOffset(dst, delivered(ranges))
	if e.typ == shareAcquire {
		dst = appendMarkers(f.deliveryLimit(dst), e.markers, ranges)
		if ranges[0].LockUntil.IsZero() {
			return append(dst, `,"lock_timeout_ms":null`...)
		}
		dst = append(dst, `,"lock_timeout_ms":`...)
		return strconv.AppendInt(dst, ranges[0].LockUntil.Sub(ranges[0].Acquired).Milliseconds(), 10)
	}
	dst = append(dst, `,"reason":"`...)
	dst = append(dst, e.reason...)
	if e.reason == redelivered {
		dst = append(dst, `","confidence":"confirmed"`...)
	} else {
		dst = append(dst, `","confidence":"inferred"`...)
	}
	if e.typ == presumedArchived {
		dst = append(dst, `,"assumed_limit":`...)
		dst = strconv.AppendInt(dst, int64(f.limit.Count), 10)
	}
	return f.deliveryLimit(dst)
}

// deliveryLimit appends the limit of the current event and how it is known, if it matters.
func (f *formatter) deliveryLimit(dst []byte) []byte {
	if f.limit.Count == 0 {
		return dst
	}
	dst = append(dst, `,"delivery_limit":`...)
	dst = strconv.AppendInt(dst, int64(f.limit.Count), 10)
	dst = append(dst, `,"limit_source":`...)
	return appendText(dst, string(f.limit.Source))
}

// appendMarkers appends the transaction markers within ranges, as far as a line has room for them.
func appendMarkers(dst []byte, markers []int64, ranges []policy.Acquisition) []byte {
	const room = 2048 // bytes
	start, before := len(dst), `,"markers":[`
	for _, offset := range markers {
		if len(dst)-start < room && slices.ContainsFunc(ranges, func(a policy.Acquisition) bool { return a.First <= offset && offset <= a.Last }) {
			dst, before = appendOffset(append(dst, before...), offset), ","
		}
	}
	if len(dst) > start {
		dst = append(dst, ']')
	}
	return dst
}
