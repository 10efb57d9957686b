package ledger

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// ending says whether a record has ended badly, and what has become of its dead letter.
type ending struct {
	discarded  bool // it was rejected or archived
	letter     letter
	acceptedAt int64 // when it was accepted although it was discarded, after a reset of its group; otherwise 0
	// discardedAt is set only if an Accept was read before, and may have happened later.
	discardedAt int64
	counted     bool  // its dead letter is among the new ones of the period
	inferredAt  uint8 // the delivery count for which a policy wrote the dead letter without an acknowledgement; 0 if none did
}

// deadLetterState is ordered: if several events report a dead letter, the highest value counts.
type letter uint8

const (
	noLetter letter = iota
	letterSpooled
	letterLostLater // from the spool, after the period
	letterLost      // from the spool
	letterProduced
	letterWithoutPayload // produced, with headers only
	letterExisting       // the record is itself a dead letter, so none was written
)

func (l letter) kept() bool { return l == letterSpooled || l >= letterProduced }

func letterOf(l *event.DeadLetters) letter {
	switch {
	case l == nil:
		return noLetter
	case l.State == event.LetterSpooled:
		return letterSpooled
	case l.State == event.LetterLost:
		return letterLost
	case l.State == event.LetterExisting:
		return letterExisting
	case l.LacksPayload():
		return letterWithoutPayload
	}
	return letterProduced
}

func (a *Ledger) addLetters(e *story.Event) {
	if len(e.DeadLetters) == 0 {
		return
	}
	p := a.partitionOf(e)
	if p == nil {
		return
	}
	at := e.At().UnixMicro()
	for i := range e.DeadLetters {
		named := &e.DeadLetters[i]
		count := uint8(min(max(named.DeliveryCount, 0), maxCount))
		now := ending{letter: letterOf(named), inferredAt: count}
		if now.letter == letterLost && at > a.until {
			now.letter = letterLostLater
		}
		for _, r := range named.Ranges {
			if !validRange(r.First, r.Last) {
				continue
			}
			p.noteBareLetter(e, named, int64(r.First))
			a.noteLetters(e, p, now, int64(r.First), int64(r.Last))
			if lossCauses[now.letter] != "" && a.Since <= at && at <= a.until {
				a.outcomes = append(a.outcomes, outcome{p, a.senderOfLetter(e, p), int64(r.First), int64(r.Last), at, count, spoolLoss})
			}
		}
	}
}

// noteLetters applies what an event says about the dead letters of some records.
func (a *Ledger) noteLetters(e *story.Event, p *Partition, told ending, first, last int64) {
	at := e.At().UnixMicro()
	now := told.letter
	var spooled int64 // how many more wait than before
	for r := range p.ends.Within(first, last) {
		if now == letterExisting { // it is no new dead letter, so nothing counts it
			r.Value.letter = now
			r.Value.inferredAt = told.inferredAt
			a.Used.Marks += p.ends.Set(r.First, r.Last, r.Value)
			continue
		}

		before := r.Value.letter
		inPeriod := a.Since <= at && at <= a.until
		if before >= now {
			// After a reset of its group, a record gets another dead letter. A window does not know whether it still counts the first.
			isNew := !r.Value.counted || a.Options.Window > 0 && p.History.At(r.First, r.First).Value.twice > 0
			reportsDeadLetter := e.Type == event.TypeAck && now.kept()
			if reportsDeadLetter && inPeriod && isNew {
				r.Value.counted = true
				a.Used.Marks += p.ends.Set(r.First, r.Last, r.Value)
				a.periodOf(&p.Topic.Periods, at).Letters += r.Size()
			}
			continue
		}
		r.Value.letter = now
		if before == noLetter {
			r.Value.inferredAt = told.inferredAt
		}
		wasCounted := r.Value.counted
		isNewInPeriod := inPeriod && !before.kept()
		r.Value.counted = now.kept() && (wasCounted || isNewInPeriod)
		a.Used.Marks += p.ends.Set(r.First, r.Last, r.Value)
		if at <= a.until {
			a.recordFor(p, timeline.Key{Measure: timeline.DeadLetters, Detail: letterStates[now], Of: timeline.Group}, at, r.Size())
		}
		if now == letterSpooled {
			spooled += r.Size()
		} else if before == letterSpooled {
			spooled -= r.Size()
		}
		switch {
		case !inPeriod:
		case now.kept() && !before.kept():
			a.periodOf(&p.Topic.Periods, at).Letters += r.Size()
			if now == letterSpooled {
				a.totalAt(p.Topic, at).Spooled += r.Size()
			}
		case !now.kept() && wasCounted:
			a.periodOf(&p.Topic.Periods, at).Letters -= r.Size()
		}
	}
	p.Topic.noteSpool(e, now, spooled)
}

// Accepted reports whether the broker has applied an Accept of the offset first, and how far up to last that is the same.
func (p *Partition) Accepted(first, last int64) ranges.Run[bool] {
	h := p.History.At(first, last)
	end := p.ends.At(first, h.Last)
	return ranges.Run[bool]{First: first, Last: end.Last, Value: h.Value.settled > 0 && end.Value.isAccepted()}
}

// heldBackLetters sums up the latest streak of requests whose Rejects have got no dead letters.
type heldBackLetters struct {
	First, Last, Requests int64
	Why                   string
	Edited                int64 // Rejects that were withheld or made a Release
	Passed                bool  // some have reached the broker all the same
	Deliveries            byCount
}

func (a *Ledger) noteLetterFailure(e *story.Event, t *Topic) {
	if e.At().UnixMicro() < a.Since || len(e.Ack.Delivery) == 0 {
		return
	}
	for i := range e.Policy {
		did := &e.Policy[i]
		cause, _ := did.Facts()
		edited := did.Action == "change" || did.Action == "withhold"
		switch {
		case cause == event.CauseNoDeadLetter && edited:
			t.LetterFailure.add(e, did)
		case cause == event.CauseBreakerOpen && edited:
			t.Breaker.add(e, did)
		case cause == event.CauseBreakerOpen && passesReject(e):
			t.Breaker.add(e, did)
			t.Breaker.Passed = true
		}
	}
}

// passesReject reports whether the broker has got a Reject without a dead letter in an event. The event of each partition repeats what
// a policy says about the whole request.
func passesReject(e *story.Event) bool {
	var starts []int64 // a run of such Rejects begins with a range, or after dead letters
	for _, r := range slices.Concat(e.Ack.Asked, e.Ack.Forwarded.Ranges) {
		starts = append(starts, int64(r.First))
	}
	for i := range e.DeadLetters {
		for _, r := range e.DeadLetters[i].Ranges {
			starts = append(starts, int64(r.Last)+1)
		}
	}
	return slices.ContainsFunc(starts, func(offset int64) bool {
		_, sent := e.Ack.Types(offset)
		return sent == event.AckReject && e.DeadLetter(offset) == nil
	})
}

func (h *heldBackLetters) add(e *story.Event, did *event.Action) {
	at := e.At().UnixMicro()
	if at > h.Last+HistoricAfter {
		*h = heldBackLetters{}
	}
	h.First = Earliest(h.First, at)
	h.Last = max(h.Last, at)
	h.Requests++
	h.Why = strings.Clone(did.Reason)
	for _, r := range did.Ranges {
		if !validRange(r.First, r.Last) || r.From == event.AckAccept {
			continue
		}
		for i := range e.Ack.Delivery { // one range can have records with different delivery counts
			held := &e.Ack.Delivery[i]
			if !validDelivery(held) {
				continue
			}
			size := max(int64(min(r.Last, held.Last)-max(r.First, held.First))+1, 0)
			h.Deliveries.add(countOf(held), size)
			if r.From == event.AckReject {
				h.Edited += size
			}
		}
	}
}

var letterStates = [...]string{letterSpooled: "spooled", letterLost: "lost", letterProduced: "written", letterWithoutPayload: "without payload"}

// bareLetter is the latest dead letter of a topic that lacks its payload.
type bareLetter struct {
	example
	Reason string
}

func (p *Partition) noteBareLetter(e *story.Event, l *event.DeadLetters, offset int64) {
	if letterOf(l) != letterWithoutPayload {
		return
	}
	bare, at := &p.Topic.BareLetter, e.At().UnixMicro()
	if at > bare.At {
		bare.example = example{p, offset, at}
		bare.Reason = strings.Clone(cmp.Or(l.PayloadReason, l.Payload))
	}
}
