package consumertest

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// hold is one delivery of a record, as the process that got it has seen it. Holds decide no check: they explain a
// failed one. trial.mu guards them.
type hold struct {
	process     *consumerProcess
	deliveredAt time.Time
	isRepeated  bool      // the broker had delivered the record before, perhaps to a process that was already dead
	withPoison  bool      // the same delivery had a poison record
	ackType     int8      // Accept, Release or Reject; 0 if the process has sent none
	ackedAt     time.Time // when it was sent
	ackFailed   bool      // the process got an error for it, or no response
}

// beginHolds records a delivery to the current process. The caller holds trial.mu.
func (m *member) beginHolds(d *policy.Delivery) {
	var records []*recordState
	for _, a := range d.Acquired {
		records = append(records, m.trial.tracker.recordsInRange(d.Partition, a.First, a.Last)...)
	}

	withPoison := slices.ContainsFunc(records, func(e *recordState) bool { return e.Poison })
	for _, a := range d.Acquired {
		for _, e := range m.trial.tracker.recordsInRange(d.Partition, a.First, a.Last) {
			e.holds = append(e.holds, &hold{
				process:     m.current,
				deliveredAt: time.Now(),
				isRepeated:  a.DeliveryCount > 1 || len(e.holds) > 0,
				withPoison:  withPoison,
			})
		}
	}
}

// endHolds records the acknowledgements that the current process has sent. The caller holds trial.mu.
func (m *member) endHolds(p *policy.Partition) {
	for _, r := range p.Ranges {
		for _, e := range m.trial.tracker.recordsInRange(p.Index, r.First, r.Last) {
			if h := e.latestHoldOf(m.current); h != nil && r.Type != policy.Renew {
				h.ackType = r.Type
				h.ackedAt = time.Now()
			}
		}
	}
}

// markFailedAcks records which acknowledgements have failed for the current process, whatever the broker has applied.
// The caller holds trial.mu.
func (m *member) markFailedAcks(o *policy.Outcome, d *policy.Decided) {
	if m.fault != nil && m.fault.Do == chaos.Kill {
		return // a dead process misses no response
	}

	code, responded := o.Reply.Code(d.TopicID, d.Index)
	isEdited := slices.ContainsFunc(o.Decision.Replies, func(edit policy.ReplyEdit) bool {
		return edit.TopLevel || edit.Partition == d.Index
	})
	losesResponse := o.Decision.Close != policy.CloseNever && o.Decision.Close != policy.CloseReplied
	gotSuccess := responded && code == 0 && !isEdited && !losesResponse

	for _, p := range d.Pieces {
		for _, e := range m.trial.tracker.recordsInRange(d.Index, p.First, p.Last) {
			if h := e.latestHoldOf(m.current); h != nil && p.Asked != policy.Renew {
				h.ackFailed = !gotSuccess || p.Withheld
			}
		}
	}
}

func (s *recordState) latestHoldOf(p *consumerProcess) *hold {
	for _, h := range slices.Backward(s.holds) {
		if h.process == p {
			return h
		}
	}
	return nil
}

// lastHold returns an empty hold if no delivery was seen.
func (s *recordState) lastHold() *hold {
	if len(s.holds) == 0 {
		return &hold{process: &consumerProcess{}}
	}
	return s.holds[len(s.holds)-1]
}

// signalAfter returns when the process first got a signal after a time, or the zero time.
func (p *consumerProcess) signalAfter(action chaos.ProcessAction, after time.Time) time.Time {
	for _, s := range p.signals {
		if s.Do == action && s.at.After(after) {
			return s.at
		}
	}
	return time.Time{}
}

// gotSignal reports whether a signal has interrupted the hold. A process does not recover from a kill or from SIGTERM, so
// these also count if a waiting fetch got its records after them.
func (h *hold) gotSignal(action chaos.ProcessAction) bool {
	var since time.Time
	if action == chaos.Freeze {
		since = h.deliveredAt
	}

	at := h.process.signalAfter(action, since)
	return !at.IsZero() && (h.ackType == 0 || at.Before(h.ackedAt))
}

// longestHold returns the longest time for which a process has kept a record without an acknowledgement, until the end
// of the test. It leaves out the holds that a signal has interrupted.
func longestHold(all []*recordState, testEnd time.Time) (longest time.Duration) {
	for _, e := range all {
		for i, h := range e.holds {
			if slices.ContainsFunc([]chaos.ProcessAction{chaos.Kill, chaos.Terminate, chaos.Freeze}, h.gotSignal) {
				continue
			}

			end := testEnd
			again := slices.IndexFunc(e.holds[i+1:], func(later *hold) bool { return later.process == h.process })
			switch {
			case h.ackType != 0 && h.ackedAt.Before(testEnd):
				end = h.ackedAt
			case again >= 0: // its library may have dropped the record with a connection
				end = e.holds[i+1+again].deliveredAt
			case i+1 < len(e.holds) && h.process.fetchedAt.After(e.holds[i+1].deliveredAt):
				end = e.holds[i+1].deliveredAt
			}
			longest = max(longest, end.Sub(h.deliveredAt))
		}
	}
	return longest
}
