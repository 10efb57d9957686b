package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// This file recognises the events that two runs have written, because the first was killed, and the second has
// recovered them from its journal. Such a copy has another id and number, but the same origin, member, offsets and
// times. A run writes a member's deliveries from a partition in order, and so its acknowledgements. So the first and
// the last event that were read stand for all between them.

// logPosition orders the events of one type, member and partition.
type logPosition struct {
	at     micros.Time
	offset int64 // one response can take several events
}

func (a logPosition) compare(b logPosition) int {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.offset, b.offset))
}

// logPositionOf goes by the response of an acknowledgement, because that is when its event is written.
func logPositionOf(e *story.Event, offset int64) logPosition {
	if e.Type == event.TypeAck && e.Time.Reply != nil {
		return logPosition{at: micros.FromTime(*e.Time.Reply), offset: offset}
	}
	return logPosition{at: eventTime(e), offset: offset}
}

// writtenEvents has the events of one type about a member and a partition that were read from one run.
type writtenEvents struct {
	writer      string // the id of its stream
	isAck       bool
	first, last logPosition
}

// recordWriter notes which run has written an event about some offsets.
func (l *Ledger) recordWriter(e *story.Event, m *Member, p *Partition, first, last int64) {
	one := writtenEvents{isAck: e.Type == event.TypeAck, first: logPositionOf(e, first), last: logPositionOf(e, last)}
	all := m.writtenEvents[p.serial]
	for i := range all {
		known := &all[i]
		if known.isAck != one.isAck || known.writer != e.Stream.ID {
			continue
		}
		if one.first.compare(known.first) < 0 {
			known.first = one.first
		}
		if one.last.compare(known.last) > 0 {
			known.last = one.last
		}
		return
	}

	if m.writtenEvents == nil {
		m.writtenEvents = map[int][]writtenEvents{}
	}
	one.writer = l.Streams[e.Stream.ID].ID // the event's strings are reused
	m.writtenEvents[p.serial] = append(all, one)
}

// wasReadFromOtherRun reports whether another run's log had what an event says about an offset.
func (m *Member) wasReadFromOtherRun(e *story.Event, p *Partition, offset int64) bool {
	position := logPositionOf(e, offset)
	return slices.ContainsFunc(m.writtenEvents[p.serial], func(w writtenEvents) bool {
		isOtherRun := w.writer != e.Stream.ID && w.isAck == (e.Type == event.TypeAck)
		return isOtherRun && w.first.compare(position) <= 0 && position.compare(w.last) <= 0
	})
}
