package audit

import (
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
)

// totals counts records by type: first the known types, then all others together.
type totals [len(typeNames) + 1]int64

// asked is one range of a batch, or a whole batch that breaks the array rule.
type asked struct {
	span
	malformed  bool
	types      []byte // of a malformed batch
	superseded bool   // a later entry of the same partition replaces it
}

// appendAsked appends one element of ack.asked.
func appendAsked(dst []byte, a *asked) []byte {
	dst = append(dst, `{"first":`...)
	dst = appendOffset(dst, a.first)
	dst = append(dst, `,"last":`...)
	dst = appendOffset(dst, a.last)
	switch {
	case !a.malformed:
		dst = append(dst, `,"type":`...)
		dst = appendType(dst, a.kind)
	case len(a.types) == 0:
		dst = append(dst, `,"type":null`...)
	default:
		dst = append(dst, `,"types":[`...)
		for i, t := range a.types[:min(len(a.types), maxTypes)] {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendType(dst, int8(t))
		}
		dst = append(dst, `],"types_count":`...)
		dst = strconv.AppendInt(dst, int64(len(a.types)), 10)
	}
	if a.superseded {
		dst = append(dst, `,"superseded":true`...)
	}
	return append(dst, '}')
}

// pages distributes ranges over lines. The first pass writes one line, and counts how many are needed. If more than one
// is needed, a second pass writes them.
type pages struct {
	dst     []byte
	start   int // where the ranges of this line begin in dst
	room    int // bytes for ranges in a line
	records int64
	parts   int
	full    func() // set for the second pass; called when a line is full, with the next range in scratch
	scratch []byte
}

// add appends one range. If the page is full, it begins a new one.
func (p *pages) add(a asked) {
	n := int64(0)
	if !a.malformed && !a.superseded {
		n = a.span.records()
	}
	before := len(p.dst)
	if before > p.start {
		p.dst = append(p.dst, ',')
	}
	at := len(p.dst)
	p.dst = appendAsked(p.dst, &a)
	if len(p.dst)-p.start <= p.room || before == p.start {
		p.records = add(p.records, n)
		return
	}
	p.scratch = append(p.scratch[:0], p.dst[at:]...)
	p.dst = p.dst[:before]
	p.parts++
	if p.full != nil {
		p.full()
	}
	p.dst = append(p.dst[:p.start], p.scratch...)
	p.records = n
}

// each calls visit for every range that is acknowledged in a partition, in the order of the request. It returns the
// number of records that the broker's answer applies to.
func (j *joiner) each(head *entry, visit func(asked)) (sum totals) {
	if j.large {
		for i := range head.pieces {
			a := asked{span: spanOf(&head.pieces[i])}
			k := kindIndex(a.kind)
			sum[k] = add(sum[k], a.records())
			visit(a)
		}
		return sum
	}
	for e := head; ; e = &j.entries[e.next] {
		a := asked{superseded: e.next >= 0}
		for _, b := range e.batches {
			if a.malformed = !wellFormed(b.first, b.last, b.types); a.malformed {
				a.span, a.types = span{first: b.first, last: b.last}, b.types
				visit(a)
				continue
			}
			for n := 0; n < len(b.types); {
				a.span, n = run(b.first, b.last, b.types, n)
				if !a.superseded {
					k := kindIndex(a.kind)
					sum[k] = add(sum[k], a.records())
				}
				visit(a)
			}
		}
		if e.next < 0 {
			return sum
		}
	}
}

// partition writes the event for one partition. If policies forwarded a part and withheld the rest, it writes two.
func (w *writer) partition(o *policy.Outcome, head *entry, top *verdict) {
	w.name, _ = w.topic(head.topic)
	w.series = w.seriesOf(o, head, top)
	w.judge(o, head)
	for _, kind := range w.odd {
		w.metrics.anomaly(w.series, kind)
	}
	if w.effects = w.effects[:0]; o.Decision != nil && w.active() {
		w.effects = appendEffects(w.effects, o, top, head)
	}
	if w.limit = (policy.DeliveryLimit{}); w.active() && head.held != nil && redelivery(head.held.Acquired) {
		w.limit = w.limits.Of(string(o.Request.GroupID))
	}
	overflow := w.nameDeadLetters(o, head)
	v := partitionVerdict(*top, head)
	switch {
	case head.edited != nil:
		w.edited(o, head, top)
	case w.active():
		sum := w.ackLines(o, head, &v)
		w.count(o, &sum, &v)
	default:
		sum := w.join.each(head, func(asked) {})
		w.count(o, &sum, &v)
	}
	w.deadLetterLines(&o.Request, head.target, overflow, 0, eventTime(o))
	if v.state == accepted && w.active() {
		w.released(o, head)
	}
}

// seriesOf returns the metrics for a partition. They have the labels of its group and topic only if the broker has
// confirmed both: it has delivered records of that partition to this member, or accepted the acknowledgement. A
// client's claim alone must not create new series.
func (w *writer) seriesOf(o *policy.Outcome, head *entry, top *verdict) *series {
	if head.held == nil && (top.state != accepted || !head.answered || head.code != 0) {
		return w.metrics.unconfirmed
	}
	return w.metrics.find(o.Request.GroupID, w.name)
}

// count adds an event to the metrics.
func (w *writer) count(o *policy.Outcome, sum *totals, v *verdict) {
	if v.reason == missingInReply {
		w.metrics.anomaly(w.series, missingInReply)
	}
	w.metrics.acks(w.series, o.Request.Carrier, sum, v)
}

// ackLines formats the event. Nearly always, it needs only one line.
func (w *writer) ackLines(o *policy.Outcome, head *entry, v *verdict) totals {
	w.ids.next(eventTime(o))
	line := len(w.buf)
	w.buf = w.open(w.buf, shareAck, 0, 0)
	middle := len(w.buf)
	w.buf = w.times(w.buf, o)
	start, end := len(w.buf), line+maxLine-tailRoom-len(w.effects)-len(w.letters)
	if b := w.draftedBody(head, end-start); b != nil {
		w.buf = w.ackTail(append(w.buf, b.text...), o, b.records, v)
		w.line(shareAck, 1, o)
		return b.sum
	}
	w.buf = w.actor(w.proxy(w.buf, o.Request.Conn), &o.Request)
	w.buf = w.target(w.buf, &o.Request, &head.target)
	w.buf = w.request(w.buf, shareAck, o)
	w.buf = w.ack(w.buf, o, head)
	p := &w.page
	*p = pages{dst: w.buf, start: len(w.buf), parts: 1, scratch: p.scratch}
	p.room = end - p.start
	sum := w.join.each(head, p.add)
	if p.parts == 1 {
		w.keepBody(head, p.dst[start:], &sum)
		w.buf = w.ackTail(p.dst, o, p.records, v)
		w.line(shareAck, 1, o)
		return sum
	}
	w.middle = append(w.middle[:0], w.buf[middle:]...)
	w.buf = w.buf[:line]
	w.ackParts(o, head, v)
	return sum
}

// ackParts writes the lines of an event that needs more than one. All have the same id.
func (w *writer) ackParts(o *policy.Outcome, head *entry, v *verdict) {
	p, part := &w.page, 0
	parts, said := p.parts, *v // a copy, so that the closures do not move *v to the heap
	begin := func() {
		part++
		p.dst = append(w.open(w.buf, shareAck, part, parts), w.middle...)
		p.start, p.records = len(p.dst), 0
	}
	end := func() {
		w.buf = w.ackTail(p.dst, o, p.records, &said)
		w.line(shareAck, uint64(1/part), o) // the first line counts the event
	}
	begin()
	p.full = func() { end(); begin() }
	w.join.each(head, p.add)
	p.full = nil
	end()
}

func (w *writer) ackTail(dst []byte, o *policy.Outcome, records int64, v *verdict) []byte {
	if v.state == notSent {
		dst = append(dst, `],"forwarded":[],"records":`...)
	} else {
		dst = append(dst, `],"forwarded":"same","records":`...)
	}
	return w.ackEnd(dst, o, records, v, nil)
}

// ackEnd finishes a line, beginning with the number of its records. edits has the elements of "policy" that are about
// these records.
func (w *writer) ackEnd(dst []byte, o *policy.Outcome, records int64, v *verdict, edits []byte) []byte {
	dst = appendOffset(dst, records)
	if ms := o.Reply.LockTimeoutMs; ms > 0 {
		dst = append(dst, `,"lock_timeout_ms":`...)
		dst = strconv.AppendInt(dst, int64(ms), 10)
	}
	dst = append(dst, '}')
	dst = w.verdict(dst, v)
	if len(edits)+len(w.effects) > 0 {
		dst = w.policies(dst, edits)
	}
	dst = append(dst, w.letters...)
	if v.reason == missingInReply {
		return w.close(dst, o.Note, append(w.odd, missingInReply)...)
	}
	return w.close(dst, o.Note, w.odd...)
}

// plainLine writes an event that has a request and an answer, but no partition.
func (w *writer) plainLine(typ eventType, o *policy.Outcome, top *verdict, anomaly string) {
	if !w.active() {
		return
	}
	w.ids.next(eventTime(o))
	if w.effects = w.effects[:0]; o.Decision != nil {
		w.effects = appendEffects(w.effects, o, top, nil)
	}
	dst := w.open(w.buf, typ, 0, 0)
	dst = w.exchange(dst, o)
	dst = w.target(dst, &o.Request, nil)
	dst = w.request(dst, typ, o)
	dst = w.verdict(dst, top)
	if len(w.effects) > 0 {
		dst = w.policies(dst, nil)
	}
	w.buf = w.close(dst, o.Note, anomaly)
	w.line(typ, 1, o)
}

// outcome writes all events of an outcome. large is the result of cost.
func (w *writer) outcome(o *policy.Outcome, large bool) {
	top := requestVerdict(o)
	w.hashed = false
	switch o.Kind {
	case policy.Acknowledgement:
		w.ownJoin.read(o, large)
		w.acknowledgements(o, &w.ownJoin, &top)
	case policy.Undecodable:
		w.metrics.anomaly(w.metrics.unconfirmed, undecodable)
		w.plainLine(shareUndecodable, o, &top, undecodable)
	case policy.AdminRequest:
		w.plainLine(adminRequest, o, &top, "")
	case policy.GroupRequest:
		w.plainLine(policyAction, o, &top, "")
	case policy.CoverageGap:
		w.coverageLine(o)
	}
}

// loaded is outcome for a request that j has loaded already.
func (w *writer) loaded(o *policy.Outcome, j *joiner) {
	top := requestVerdict(o)
	w.hashed = false
	j.decide(o)
	w.acknowledgements(o, j, &top)
}

func (w *writer) acknowledgements(o *policy.Outcome, j *joiner, top *verdict) {
	w.join = j
	j.answer(o.Reply.Partitions)
	for i := range j.entries {
		if e := &j.entries[i]; j.written(e) {
			w.partition(o, e, top)
		}
	}
	if j.summarised() {
		w.summary(o, *top)
	}
	if typ := idle(o); len(j.entries) == 0 && !j.large && typ != eventTypes {
		w.plainLine(typ, o, top, "")
	}
}

func (w *writer) coverageLine(o *policy.Outcome) {
	if !w.active() {
		return
	}
	at := eventTime(o)
	if at.IsZero() {
		at = w.now()
	}
	w.buf = w.coverage(w.buf, o, at)
	w.line(auditControl, 1, o)
}
