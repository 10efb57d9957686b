package audit

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// draft keeps what was worked out for an intent until the answer comes. Most of a line does not depend on the answer,
// so a usual request is decoded, measured and formatted only once.
type draft struct {
	intent    *journal.Intent
	loaded    bool // the fields below are valid; not so for a request that is large or edited
	join      joiner
	text      []byte   // the lines of the intent
	anomalies []string // memory for those of the bodies
}

// body is the part of a share.ack from "proxy" to the last range of "asked".
type body struct {
	text      []byte // nil: not formatted
	anomalies []string
	sum       totals
	records   int64

	// These may become known while the request waits. The body is then formatted again.
	name  string // of the topic
	limit policy.DeliveryLimit
}

var drafts = sync.Pool{New: func() any { return &draft{text: make([]byte, 0, 2*lineCost)} }}

// release returns the draft, which may be nil, to the pool.
func (d *draft) release() {
	if d != nil && cap(d.text) <= 2*maxDetail {
		d.join.reset() // it points into the frame
		d.intent, d.text, d.anomalies = nil, d.text[:0], d.anomalies[:0]
		drafts.Put(d)
	}
}

// covers reports whether the draft, which may be nil, still describes its outcome. A decision can change after the intent.
func (d *draft) covers(o *policy.Outcome) bool { return d != nil && d.loaded && unedited(o) }

// costOf is cost for the outcome of a draft, which may be nil.
func (d *draft) costOf(o *policy.Outcome) (n int64, large bool) {
	if !d.covers(o) {
		return cost(o)
	}
	return max(int64(d.join.lines), kept(o)), false
}

// fill makes the draft of an outcome. It returns the lines of the intent, which are valid until the next call.
func (w *writer) fill(d *draft, o *policy.Outcome) []byte {
	if d.loaded = unedited(o) && d.join.load(&o.Request); !d.loaded {
		_, large := cost(o)
		w.buf = w.buf[:0]
		w.outcome(o, large)
		w.ownJoin.reset() // it points into the frame
		return w.buf
	}
	own := w.buf
	w.buf, w.drafted = d.text, d
	w.loaded(o, &d.join)
	d.text, w.buf, w.drafted = w.buf, own, nil
	return d.text
}

// keepBody notes the body of an event with one line, if a draft is being made.
func (w *writer) keepBody(head *entry, text []byte, sum *totals) {
	if d := w.drafted; d != nil {
		start := len(d.anomalies)
		d.anomalies = append(d.anomalies, w.odd...)
		head.body = body{text: text, anomalies: d.anomalies[start:], sum: *sum, records: w.page.records, name: w.name, limit: w.limit}
	}
}

// draftedBody returns the body of an event if it is still valid and fits in room bytes, or else nil.
func (w *writer) draftedBody(head *entry, room int) *body {
	if b := &head.body; b.text != nil && b.name == w.name && b.limit == w.limit && len(b.text) <= room {
		return b
	}
	return nil
}
