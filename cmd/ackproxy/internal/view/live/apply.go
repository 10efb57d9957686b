package live

import (
	"cmp"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// transition is a method of story.Latest that applies an event.
type transition func(story.Latest, *story.Event, int64) story.Latest

// applyToOffsets applies an event to offsets that it treats alike. It returns the number of records for which the event
// is no repetition.
func (m *model) applyToOffsets(
	w *partitionWindow,
	e *story.Event,
	actor *member,
	next transition,
	first, last int64,
) (records int64) {
	if !isDisplayableRange(first, last) {
		return 0
	}
	if e.Type == event.TypeAcquire {
		w.clearIfGroupWasReset(e, first)
	}

	m.updateFailedRecords(w, e, next, first, last)
	for first <= last {
		end, isEvicted := w.evicted.uniformRangeEnd(first, last)
		w.updateRanges(first, end, func(old deliveryRange) delivery {
			d := delivery{Latest: next(old.Latest, e, old.first), holder: old.holder}
			if d != old.delivery || (old.Size() > 0 && !isConfirmedByBroker(e)) {
				records += old.recordCount()
			}
			if expired := int64(d.Expiries-old.Expiries) * old.recordCount(); expired > 0 &&
				!(isEvicted && e.Type == event.TypeAck) {
				w.recent.countersAt(e.At()).Lapsed += expired
				m.addToRates(w, e, actor, counterLapsed, expired)
			}

			if isEvicted { // a late event must not bring a settled record back
				return old.delivery
			}

			d.holder = m.latestHolder(&d, actor)
			m.addFailedRecords(w, e, deliveryRange{first: old.first, last: old.last, delivery: d})
			return d
		})
		first = end + 1
	}

	return records
}

// latestHolder returns the member that has the latest delivery, after an event from actor.
func (m *model) latestHolder(d *delivery, actor *member) *member {
	id := d.Holder().Member
	if id == actor.id {
		return actor
	}
	known, _ := m.members.Peek(memberKey{group: actor.group, id: id})
	return cmp.Or(known, d.holder, actor)
}

func (m *model) applyAcquire(w *partitionWindow, e *story.Event, actor *member) {
	w.lockMs = cmp.Or(e.Lease.LockTimeoutMs, w.lockMs)
	for _, r := range e.Lease.Ranges {
		n := int64(0)
		for _, marker := range e.Lease.Markers {
			if r.First <= marker && marker <= r.Last {
				n += m.applyToOffsets(w, e, actor, story.Latest.Acquire, int64(r.First), int64(marker)-1)
				m.applyToOffsets(w, e, actor, story.Latest.Acquire, int64(marker), int64(marker))
				r.First = marker + 1
			}
		}

		n += m.applyToOffsets(w, e, actor, story.Latest.Acquire, int64(r.First), int64(r.Last))
		if r.Count > 1 {
			w.recent.countersAt(e.At()).Again += n
			m.addToRates(w, e, actor, counterRedelivered, n)
		}
	}
}

func (m *model) applyEndWithoutAck(w *partitionWindow, e *story.Event, actor *member) {
	for _, r := range e.Lease.Ranges {
		m.applyToOffsets(w, e, actor, story.Latest.Lapse, int64(r.First), int64(r.Last))
	}
}

func (m *model) applyDeadLetter(w *partitionWindow, e *story.Event, actor *member) {
	for i := range e.DeadLetters {
		for _, r := range e.DeadLetters[i].Ranges {
			m.applyToOffsets(w, e, actor, story.Latest.DeadLetter, int64(r.First), int64(r.Last))
		}
	}
}

// applyAck applies an acknowledgement to a window.
func (m *model) applyAck(w *partitionWindow, e *story.Event, actor *member) {
	w.lockMs = cmp.Or(w.lockMs, int64(e.Ack.LockTimeoutMs)) // the delivery of a renewed record may be long ago
	m.notes.addAckProblems(e, w)
	for first, last := range e.AckedRanges() {
		_, ackType := e.Ack.Types(first)
		m.countAckResult(w, e, actor, ackType, m.applyToOffsets(w, e, actor, story.Latest.Acknowledge, first, last))
	}
}

// countAckResult counts acknowledged records.
func (m *model) countAckResult(w *partitionWindow, e *story.Event, actor *member, ackType string, records int64) {
	counter, known := map[string]int{
		"accept":  counterAccept,
		"release": counterRelease,
		"reject":  counterReject,
	}[ackType]

	switch {
	case e.Verdict.State == event.VerdictRefused:
		w.recent.countersAt(e.At()).Refused += records
		m.addToRates(w, e, actor, counterRefused, records)
	case e.Verdict.State == event.VerdictAccepted && known:
		m.addToRates(w, e, actor, counter, records)
	}
}
