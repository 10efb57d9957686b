package audit

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// shedder keeps requests that the broker has not confirmed from filling the backlog of a Kafka sink. Such a sink never
// slows the writer, so the shares of the queue do not protect it.
type shedder struct {
	bytes int64 // of such lines, since the backlog was last nearly empty
	lost  loss
	due   time.Time // of the gap line for lost; zero: nothing is lost
}

// unconfirmed reports whether neither a delivery nor the broker's answer supports an outcome.
func unconfirmed(it *item) bool {
	o := it.outcome
	return !it.seen && (requestVerdict(o).state != accepted ||
		!slices.ContainsFunc(o.Reply.Partitions, func(p policy.PartitionResult) bool { return p.ErrorCode == 0 }))
}

// shed counts an outcome as lost, and returns true, if unconfirmed ones have taken a quarter of a backlog.
func (w *writer) shed(it *item) bool {
	s, room := &w.shedder, w.journal.backlogBytes
	if !unconfirmed(it) {
		return false
	}
	if !slices.ContainsFunc(w.outs, func(o *output) bool { return o.kafka != nil && o.kafka.Backlog.Waiting() > room/8 }) {
		s.bytes = 0
		return false
	}
	for typ, n := range eventsOf(it.outcome, it.large) {
		if n == 0 {
			continue
		}
		if s.bytes < room/8 {
			s.bytes += it.cost
			return false
		}
		s.lost.count(eventType(typ), n, eventTime(it.outcome))
		s.lost.group(it.outcome.Request.GroupID)
		if w.metrics.drop(n); s.due.IsZero() {
			s.due = w.now().Add(reportEvery)
		}
	}
	return s.bytes >= room/8
}

// reportShed writes the gap line. It waits until that is due, or a flood would become one of gap lines.
func (w *writer) reportShed(last bool) {
	if s := &w.shedder; !s.due.IsZero() && (last || !w.now().Before(s.due)) {
		w.item(item{gap: &s.lost})
		s.lost, s.due = loss{}, time.Time{}
	}
}
