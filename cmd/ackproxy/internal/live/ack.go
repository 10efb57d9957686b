package live

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// ack applies an acknowledgement to a window. Between two boundaries of its ranges, all offsets are treated alike.
func (m *model) ack(w *window, e *story.Event, by *member) {
	m.notes.ack(e, w)
	cuts := cutsOf(e)
	for i := 0; i+1 < len(cuts); i++ {
		first, last := cuts[i], cuts[i+1]-1
		step, ok := story.Acknowledged(e, first)
		if !ok || !ranged(first, last) {
			continue
		}
		held, _ := story.Find(e.Ack.Delivery, first)
		records := int64(0)
		w.edit(first, last, func(old run) delivery {
			d, latest := about(&old.delivery, by, held, e)
			if old.state != "" || e.Verdict.State == "accepted" {
				records += old.records()
			}
			d.say(step)
			// The broker may also report no error if the next member had received the record by then.
			passedOn := held.Count > 0 && int(old.count) > held.Count && old.at < e.At().UnixMicro()
			settled := d.state.Final() && !old.state.Final() && d.over(old.at) // before the next delivery
			if latest || settled && !passedOn {
				return d
			}
			return old.delivery
		})
		m.answered(w, e, step.Asked, records)
	}
}

// cutsOf returns the boundaries of all ranges of an acknowledgement, in ascending order.
func cutsOf(e *story.Event) (cuts []int64) {
	add := func(first, last event.Offset) {
		if first >= 0 && last < maxOffset {
			cuts = append(cuts, int64(first), int64(last)+1)
		}
	}
	for _, r := range e.Ack.Asked {
		add(r.First, r.Last)
	}
	for _, r := range e.Ack.Forwarded.Ranges {
		add(r.First, r.Last)
	}
	for _, r := range e.Ack.Delivery {
		add(r.First, r.Last)
	}
	slices.Sort(cuts)
	return slices.Compact(cuts)
}

// answered counts acknowledged records.
func (m *model) answered(w *window, e *story.Event, asked string, records int64) {
	what, known := map[string]int{"accept": accept, "release": release, "reject": reject}[asked]
	switch {
	case e.Verdict.State == "refused":
		w.recent.at(e.At()).Refused += records
		m.count(w, e, refused, records)
	case e.Verdict.State == "accepted" && known:
		m.count(w, e, what, records)
	}
}
