package leases

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// Sweep finds leases whose lock has run out, and forgets those that ended long ago. Call it about once a second. It
// skips partitions with an unanswered acknowledgement, because the broker may have accepted that in time.
func (t *Tracker) Sweep() {
	now := t.now()
	t.visit(func(h *holding) {
		if h.asked == 0 && !h.due.IsZero() && !now.Before(h.due) {
			h.sweep(now)
		}
		if h.member.connection.ended && len(h.spans) == 0 {
			h.forget()
		}
	})
	t.dropCandidates()
	t.absent.sweep(now)
}

// sweepExpired does the work of Sweep for one partition, and sets the time of its next sweep.
func (h *holding) sweep(now time.Time) {
	h.noteExpiry(now)
	h.lapse(policy.LockExpired, func(s *span) bool { return s.expires(now) })
	h.due = time.Time{}
	var current []span
	for _, s := range h.spans {
		if !s.over(now) {
			current = append(current, s)
			h.due = sooner(h.due, s.due())
		}
	}
	h.replace(current)
}

// lapse marks the selected spans of a partition as lapsed, and queues the report to the observers.
func (h *holding) lapse(why policy.LapseReason, which func(*span) bool) {
	var ended, void []policy.Acquisition
	for i := range h.spans {
		if s := &h.spans[i]; which(s) {
			s.lapsed = true
			switch {
			case h.member.connection.tracker.lapsed == nil:
			case s.void:
				void = append(void, s.acquisition())
			default:
				ended = append(ended, s.acquisition())
			}
		}
	}
	h.tell(why, ended)
	h.tell(policy.LeaderChanged, void)
}

// tell queues a report to the observers. unlockAndReportLapses sends it.
func (h *holding) tell(why policy.LapseReason, ended []policy.Acquisition) {
	if len(ended) > 0 {
		l := policy.Lapse{Why: why}
		l.Client = h.client
		l.Group = h.member.group
		l.Member = h.member.id
		l.TopicID = h.partition.Topic
		l.Partition = h.partition.Index
		l.Acquired = ended
		l.Records = h.member
		h.member.connection.lapses = append(h.member.connection.lapses, l)
	}
}

// redelivered finds leases that must have ended unnoticed, because their offsets are delivered again. delivered has the new spans, which replace the old ones.
func (h *holding) redelivered(again []span) {
	if n := len(h.spans); h.member.connection.tracker.lapsed == nil || n == 0 || h.spans[n-1].last < again[0].first { // nearly always the case
		return
	}
	if h.asked > 0 { // a Release over another connection has not been answered yet
		return
	}
	var ended []policy.Acquisition
	carve(nil, h.spans, offsetsOf(again), func(s *span, _ offsets) bool {
		if !s.lapsed {
			ended = append(ended, s.acquisition())
		}
		return false
	})
	h.tell(policy.Redelivered, ended)
}

// expires reports whether it is time to report the end of the span's lock.
func (s *span) expires(now time.Time) bool {
	return !s.lapsed && !s.until.IsZero() && now.Sub(s.until) >= grace
}

// due returns when a span lapses. For a span that has lapsed, it returns when to forget it. Zero means that the end of
// the lock is unknown.
func (s *span) due() time.Time {
	switch {
	case s.until.IsZero():
		return time.Time{}
	case s.lapsed:
		return s.until.Add(slack)
	}
	return s.until.Add(grace)
}

// sooner returns the earlier of two times. A zero time is unknown, and ignored.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
