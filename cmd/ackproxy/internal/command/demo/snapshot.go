package demo

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// snapshot is the state of the tally at one moment.
type snapshot struct {
	deliveries       int64
	settled          int64 // records that members accepted or rejected
	byMember         map[string]Types
	rows             map[row]int64
	events           []screenEvent
	notableEvents    map[string]screenEvent
	waiting          int64 // records whose acknowledgement only one side has so far
	deadLetters      int64
	latestDeadLetter *kgo.Record // the latest dead letter
	retriedJob       retriedJob
}

func (t *tally) snapshot() snapshot {
	t.mu.Lock()
	defer t.mu.Unlock()

	s := snapshot{
		deliveries:       t.deliveries,
		settled:          t.settledCountLocked(),
		deadLetters:      t.deadLetters,
		latestDeadLetter: t.latestDeadLetter,
		retriedJob:       t.retriedJob,
		byMember:         make(map[string]Types, len(t.byMember)),
		rows:             maps.Clone(t.rows),
		events:           slices.Clone(t.events),
		notableEvents:    maps.Clone(t.notableEvents),
	}

	for name, c := range t.byMember {
		s.byMember[name] = *c
	}

	s.waiting = int64(len(t.diff))
	return s
}

// progressCounts counts the records that members accepted or rejected, and all deliveries.
func (t *tally) progressCounts() (settled, deliveries int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.settledCountLocked(), t.deliveries
}

// settledCountLocked counts the records that members accepted or rejected. The caller holds t.mu.
func (t *tally) settledCountLocked() (n int64) {
	for name, c := range t.byMember {
		if name != lateName { // its acknowledgements settle nothing
			n += c.Accept + c.Reject
		}
	}
	return n - t.retried
}

// auditedAckCount returns the number of acknowledged records in the audit log.
func (s *snapshot) auditedAckCount() (n int64) {
	for _, each := range s.rows {
		n += each
	}
	return n
}

// buildResult returns the comparison. Call it when both sides are complete.
func (t *tally) buildResult() Result {
	t.mu.Lock()
	defer t.mu.Unlock()

	r := Result{
		Deliveries:  t.deliveries,
		Unaudited:   t.unaudited,
		Invented:    t.invented,
		DeadLetters: t.deadLetters,
		Retried:     t.retried,
	}

	for _, c := range t.byMember {
		r.Client.Accept += c.Accept
		r.Client.Release += c.Release
		r.Client.Reject += c.Reject
	}

	for row, n := range t.rows {
		r.Acks.add(row.kind, n)
		switch row.carrier {
		case "share_fetch":
			r.Carriers.ShareFetch += n
		case "share_acknowledge":
			r.Carriers.ShareAcknowledge += n
		}

		switch row.verdict {
		case "accepted":
			r.Verdicts.Accepted += n
		case "refused":
			r.Verdicts.Refused += n
		default:
			r.Verdicts.Unknown += n
		}
	}

	for _, n := range t.missingDeadLetters {
		r.Unlettered += max(n, 0)
	}

	for _, d := range t.diff {
		r.Unaudited += max(d, 0)
		r.Invented += max(-d, 0)
	}
	return r
}
