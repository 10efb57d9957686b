package audit

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// draft keeps what was worked out for an intent until the answer comes. Most of a line does not depend on the answer,
// so it is formatted only once.
type draft struct {
	intent *journal.Intent
	cost   int64 // the results of cost, without the answer
	large  bool
	text   []byte
	bodies []body
}

// body is the part of a share.ack from "proxy" to the last range of "asked".
type body struct {
	target
	from, to int // in the text of the draft
	sum      totals
	records  int64

	// These may become known while the request waits. The body is then formatted again.
	name  string // of the topic
	limit policy.DeliveryLimit
}

var drafts = sync.Pool{New: func() any { return new(draft) }}

// release returns the draft, which may be nil, to the pool.
func (d *draft) release() {
	if d != nil && cap(d.text) <= maxDetail {
		*d = draft{text: d.text[:0], bodies: d.bodies[:0]}
		drafts.Put(d)
	}
}

// costOf is cost for the outcome of a draft, which may be nil.
func (d *draft) costOf(o *policy.Outcome) (n int64, large bool) {
	if d == nil || o.Decision != nil { // a decision can change after the intent
		return cost(o)
	}
	return max(d.cost, kept(o)), d.large
}

// keepBody adds the body of an event with one line to the draft that is being made.
func (w *writer) keepBody(head *entry, text []byte, sum *totals) {
	if d := w.current; w.draft && !w.join.large {
		d.bodies = append(d.bodies, body{target: head.target, from: len(d.text), to: len(d.text) + len(text), sum: *sum,
			records: w.page.records, name: w.name, limit: w.limit})
		d.text = append(d.text, text...)
	}
}

// draftedBody returns the body of an event if it is still valid and fits in room bytes, or else nil.
func (w *writer) draftedBody(head *entry, room int) *body {
	if w.current == nil || w.draft || w.join.large {
		return nil
	}
	for i := range w.current.bodies { // few, because the request is not large
		if b := &w.current.bodies[i]; b.target == head.target && b.name == w.name && b.limit == w.limit && b.to-b.from <= room {
			return b
		}
	}
	return nil
}
