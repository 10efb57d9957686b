package audit

import (
	"github.com/ackproxy/ackproxy/policy"
)

// fates reports whether policies forwarded a part of the partition, and whether they withheld a part. Each of these has
// its own event.
func fates(pieces []policy.Piece) (forwarded, withheld bool) {
	for i := range pieces {
		if pieces[i].Withheld {
			withheld = true
		} else {
			forwarded = true
		}
	}
	return forwarded, withheld
}

func changed(p *policy.Piece) bool { return !p.Withheld && p.Forwarded != p.Asked }

// half is one of the two events for a partition that policies edited: what was forwarded, or what was withheld.
type half struct {
	o        *policy.Outcome
	head     *entry
	withheld bool
	whole    bool // this event also shows ranges that later entries superseded
	verdict  verdict
}

// edited writes the events for a partition that policies edited.
func (w *writer) edited(o *policy.Outcome, head *entry, top *verdict) {
	forwarded, withheld := fates(head.pieces)
	if forwarded {
		w.half(&half{o: o, head: head, whole: true, verdict: partitionVerdict(*top, head)})
		w.odd = w.odd[:0] // anomalies appear in one of the two events only
	}
	if withheld {
		w.half(&half{o: o, head: head, withheld: true, whole: !forwarded, verdict: withheldVerdict(o, top, head)})
	}
}

func (w *writer) half(h *half) {
	if w.active() {
		w.halfLines(h)
	}
	var sum totals
	for p := range h.pieces() {
		n := spanOf(p).records()
		k := kindIndex(p.Asked)
		sum[k] = add(sum[k], n)
		if p.Withheld || changed(p) {
			w.metrics.edit(p.Policy, p.Withheld, n)
		}
	}
	w.count(h.o, &sum, &h.verdict)
}

// pieces iterates over the pieces of this half.
func (h *half) pieces() func(yield func(*policy.Piece) bool) {
	return func(yield func(*policy.Piece) bool) {
		all := h.head.pieces
		for i := range all {
			if all[i].Withheld == h.withheld && !yield(&all[i]) {
				return
			}
		}
	}
}

// each calls visit for everything that the half shows: first the superseded ranges, which have no piece, then the
// pieces.
func (h *half) each(j *joiner, visit func(*asked, *policy.Piece)) {
	if h.whole && h.head.next >= 0 {
		j.each(h.head, func(a asked) {
			if a.superseded {
				visit(&a, nil)
			}
		})
	}
	for p := range h.pieces() {
		visit(&asked{span: spanOf(p)}, p)
	}
}

// spanOf returns the acknowledgement that a piece stands for.
func spanOf(p *policy.Piece) span { return span{p.First, p.Last, p.Asked} }

// halfLines formats the event. The first pass fills one sheet, and counts how many are needed. If more than one is
// needed, a second pass writes them.
func (w *writer) halfLines(h *half) {
	w.ids.next(eventTime(h.o))
	m := w.exchange(w.middle[:0], h.o)
	m = w.target(m, &h.o.Request, &h.head.target)
	m = w.request(m, shareAck, h.o)
	w.middle = w.ack(m, h.o, h.head)
	opening := len(w.open(w.buf, shareAck, 0, 0)) - len(w.buf)
	s := sheet{room: maxLine - tailRoom - len(w.effects) - len(w.letters) - len(w.middle) - opening}
	for p := range h.pieces() {
		s.lists = s.lists || changed(p)
	}
	parts := 1
	h.each(w.join, func(a *asked, p *policy.Piece) {
		if !s.add(a, p) {
			parts++
			s.reset()
			s.add(a, p)
		}
	})
	if parts == 1 {
		w.sheetLine(h, &s, 0, 0)
		return
	}
	part := 1
	s.reset()
	h.each(w.join, func(a *asked, p *policy.Piece) {
		if !s.add(a, p) {
			w.sheetLine(h, &s, part, parts)
			part++
			s.reset()
			s.add(a, p)
		}
	})
	w.sheetLine(h, &s, part, parts)
}

// sheetLine writes one line of the event. part is 0 if there is only one line.
func (w *writer) sheetLine(h *half, s *sheet, part, parts int) {
	dst := append(append(w.open(w.buf, shareAck, part, parts), w.middle...), s.asked...)
	switch {
	case h.withheld:
		dst = append(dst, `],"forwarded":[],"records":`...)
	case s.lists:
		dst = append(append(append(dst, `],"forwarded":[`...), s.forwarded...), `],"records":`...)
	default:
		dst = append(dst, `],"forwarded":"same","records":`...)
	}
	w.buf = w.ackEnd(dst, h.o, s.records, &h.verdict, s.edits())
	events := uint64(0)
	if part <= 1 { // the first line counts the event
		events = 1
	}
	w.line(shareAck, events, h.o)
}
