package audit

import (
	"bytes"
	"slices"
	"sort"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// maxDeliveries limits the deliveries that a share.ack shows. There is nearly always only one.
const maxDeliveries = 4

// ack starts the member "ack" of a share.ack, up to "asked".
func (f *formatter) ack(dst []byte, o *policy.Outcome, head *entry) []byte {
	dst = append(dst, `,"ack":{"mode":"not_observable","delivery":[`...)
	if head.held == nil {
		return append(dst, `],"asked":[`...)
	}
	f.seen = joined(f.seen[:0], head.held.Acquired)
	dst = f.deliveries(dst, f.seen[:min(len(f.seen), maxDeliveries)], o.Request.Received)
	if more := len(f.seen) - maxDeliveries; more > 0 {
		dst = append(dst, `],"delivery_omitted":`...)
		dst = strconv.AppendInt(dst, int64(more), 10)
	} else {
		dst = append(dst, ']')
	}
	return append(f.deliveryLimit(dst), `,"asked":[`...)
}

// deliveries appends ranges that were delivered. ended is when they were acknowledged or lapsed, and zero in an event
// about the delivery itself.
func (f *formatter) deliveries(dst []byte, all []policy.Acquisition, ended time.Time) []byte {
	for i := range all {
		a := &all[i]
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, `{"first":`...)
		dst = appendOffset(dst, a.First)
		dst = append(dst, `,"last":`...)
		dst = appendOffset(dst, a.Last)
		dst = append(dst, `,"count":`...)
		dst = strconv.AppendInt(dst, int64(a.DeliveryCount), 10)
		if !ended.IsZero() {
			dst = append(dst, `,"acquired":`...)
			dst = f.acquired.append(dst, a.Acquired)
			dst = append(dst, `,"held_ms":`...)
			dst = appendMillis(dst, ended.Sub(a.Acquired))
			dst = append(dst, `,"lock_ms":`...)
			if a.LockUntil.IsZero() {
				dst = append(dst, "null"...)
			} else {
				dst = appendMillis(dst, a.LockUntil.Sub(a.Acquired))
			}
		}
		dst = append(dst, '}')
	}
	return dst
}

// joined appends deliveries. Adjacent ranges with the same values become one. Inverted ranges (First above Last), which
// brokers sometimes send, are left out.
func joined(dst, all []policy.Acquisition) []policy.Acquisition {
	for i := range all {
		a := &all[i]
		if a.First > a.Last {
			continue
		}
		if n := len(dst) - 1; n >= 0 && dst[n].Last+1 == a.First && dst[n].DeliveryCount == a.DeliveryCount &&
			dst[n].Acquired.Equal(a.Acquired) && dst[n].LockUntil.Equal(a.LockUntil) {
			dst[n].Last = a.Last
		} else {
			dst = append(dst, *a)
		}
	}
	return dst
}

// judge compares the acknowledgements for a partition with the known deliveries, and collects anomalies.
func (w *writer) judge(o *policy.Outcome, head *entry) {
	if w.odd = append(w.odd[:0], head.body.anomalies...); head.body.text != nil {
		return
	}
	if kind := w.join.repeats(head); kind != "" {
		w.odd = append(w.odd, kind)
	}
	var seen []policy.Acquisition
	if head.held != nil {
		seen = head.held.Acquired
	}
	if w.join.large { // only offsets with a known delivery are written
		for i := range head.pieces {
			w.compare(spanOf(&head.pieces[i]), seen, o.Request.Received)
		}
		return
	}
	for _, b := range w.join.entries[head.last].batches {
		if !wellFormed(b.first, b.last, b.types) {
			continue
		}
		if bytes.IndexByte(b.types, byte(policy.Gap)) < 0 { // for the other types, the comparison does not depend on the type
			w.compare(span{first: b.first, last: b.last, kind: policy.Accept}, seen, o.Request.Received)
			continue
		}
		for n := 0; n < len(b.types); {
			var a span
			a, n = run(b.first, b.last, b.types, n)
			w.compare(a, seen, o.Request.Received)
		}
	}
}

// compare collects the anomalies of one range of offsets. at is when the request arrived.
func (w *writer) compare(a span, seen []policy.Acquisition, at time.Time) {
	seen = within(seen, a)
	if n := len(seen); n == 0 || seen[0].First > a.first || seen[n-1].Last < a.last {
		w.note(notHeld)
	}
	for i := range seen {
		s := &seen[i]
		if i > 0 && seen[i-1].Last+1 < s.First {
			w.note(notHeld)
		}
		if !s.LockUntil.IsZero() && at.After(s.LockUntil) {
			w.note(lateAck)
		}
		if a.kind == policy.Gap && s.Dense {
			w.note(gapOverRecord)
		}
	}
}

// within returns the deliveries that overlap a range.
func within(seen []policy.Acquisition, a span) []policy.Acquisition {
	seen = seen[sort.Search(len(seen), func(i int) bool { return seen[i].Last >= a.first }):]
	return seen[:sort.Search(len(seen), func(i int) bool { return seen[i].First > a.last })]
}

func (w *writer) note(kind string) {
	if !slices.Contains(w.odd, kind) {
		w.odd = append(w.odd, kind)
	}
}
