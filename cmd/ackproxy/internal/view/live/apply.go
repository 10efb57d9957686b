package live

import (
	"cmp"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// transition is a method of story.Latest that applies an event.
type transition func(story.Latest, *story.Event, int64) story.Latest

// apply applies an event to offsets that it treats alike. It returns the number of records for which the event is no
// repetition.
func (m *model) apply(w *window, e *story.Event, by *member, next transition, first, last int64) (records int64) {
	if !ranged(first, last) {
		return 0
	}
	if e.Type == event.TypeAcquire {
		w.noticeReset(e, first)
	}
	for first <= last {
		end, forgotten := w.forgotten.extent(first, last)
		w.edit(first, end, func(old run) delivery {
			d := delivery{next(old.Latest, e, old.first), old.to}
			if d != old.delivery || old.Size() > 0 && !confirmed(e) {
				records += old.records()
			}
			if expired := int64(d.Expiries-old.Expiries) * old.records(); expired > 0 && !(forgotten && e.Type == event.TypeAck) {
				w.recent.at(e.At()).Lapsed += expired
				m.count(w, e, by, lapsed, expired)
			}
			if forgotten { // a late event must not bring a settled record back
				return old.delivery
			}
			d.to = m.holder(&d, by)
			return d
		})
		first = end + 1
	}
	return records
}

// holder returns the member that has the latest delivery, after an event from actor.
func (m *model) holder(d *delivery, by *member) *member {
	id := d.Holder().Member
	if id == by.id {
		return by
	}
	known, _ := m.members.Peek(memberKey{by.group, id})
	return cmp.Or(known, d.to, by)
}

func (m *model) acquire(w *window, e *story.Event, by *member) {
	w.lock = cmp.Or(e.Lease.LockTimeoutMs, w.lock)
	for _, r := range e.Lease.Ranges {
		n := int64(0)
		for _, marker := range e.Lease.Markers {
			if r.First <= marker && marker <= r.Last {
				n += m.apply(w, e, by, story.Latest.Acquire, int64(r.First), int64(marker)-1)
				m.apply(w, e, by, story.Latest.Acquire, int64(marker), int64(marker))
				r.First = marker + 1
			}
		}
		n += m.apply(w, e, by, story.Latest.Acquire, int64(r.First), int64(r.Last))
		if r.Count > 1 {
			w.recent.at(e.At()).Again += n
			m.count(w, e, by, again, n)
		}
	}
}

func (m *model) lapse(w *window, e *story.Event, by *member) {
	for _, r := range e.Lease.Ranges {
		m.apply(w, e, by, story.Latest.Lapse, int64(r.First), int64(r.Last))
	}
}

func (m *model) deadLetter(w *window, e *story.Event, by *member) {
	for i := range e.DeadLetters {
		for _, r := range e.DeadLetters[i].Ranges {
			m.apply(w, e, by, story.Latest.DeadLetter, int64(r.First), int64(r.Last))
		}
	}
}

// ack applies an acknowledgement to a window.
func (m *model) ack(w *window, e *story.Event, by *member) {
	w.lock = cmp.Or(w.lock, int64(e.Ack.LockTimeoutMs)) // the delivery of a renewed record may be long ago
	m.notes.ack(e, w)
	for first, last := range e.AckedRanges() {
		_, sent := e.Ack.Types(first)
		m.answered(w, e, by, sent, m.apply(w, e, by, story.Latest.Acknowledge, first, last))
	}
}

// answered counts acknowledged records.
func (m *model) answered(w *window, e *story.Event, by *member, sent string, records int64) {
	what, known := map[string]int{"accept": accept, "release": release, "reject": reject}[sent]
	switch {
	case e.Verdict.State == event.VerdictRefused:
		w.recent.at(e.At()).Refused += records
		m.count(w, e, by, refused, records)
	case e.Verdict.State == event.VerdictAccepted && known:
		m.count(w, e, by, what, records)
	}
}
