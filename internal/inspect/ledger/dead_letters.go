package ledger

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// recordEnding says whether a record has ended badly, and what has become of its dead letter.
type recordEnding struct {
	discarded      bool // it was rejected or archived
	isAlsoAccepted bool // it was discarded, and accepted at another time
	hadAccept      bool // it was accepted, and discarded well after that
	deadLetter     deadLetterState
	isFailedRound  bool // it is the copy that a scheduled retry has sent
	counted        bool // its dead letter is among the new ones of the period
	// the delivery count for which a policy wrote the dead letter without an acknowledgement; 0 if none did
	inferredAtCount uint8
}

// deadLetterState is ordered: if several events report a dead letter, the highest value counts.
type deadLetterState uint8

const (
	deadLetterNone deadLetterState = iota
	deadLetterSpooled
	deadLetterLostLater      // from the spool, after the period
	deadLetterLost           // from the spool
	deadLetterWithoutPayload // produced, with headers only
	deadLetterProduced       // one complete dead letter is enough
	deadLetterExisting       // the record is itself a dead letter, so none was written
)

func (l deadLetterState) exists() bool {
	return l == deadLetterSpooled || l >= deadLetterWithoutPayload
}

func deadLetterStateOf(l *event.DeadLetters) deadLetterState {
	switch {
	case l == nil:
		return deadLetterNone
	case l.State == event.LetterSpooled:
		return deadLetterSpooled
	case l.State == event.LetterLost:
		return deadLetterLost
	case l.State == event.LetterExisting:
		return deadLetterExisting
	case l.LacksPayload():
		return deadLetterWithoutPayload
	}

	return deadLetterProduced
}

func (l *Ledger) recordDeadLettersOfEvent(e *story.Event) {
	if len(e.DeadLetters) == 0 {
		return
	}

	p := l.getOrAddPartition(e)
	if p == nil {
		return
	}

	at := eventTime(e)
	for i := range e.DeadLetters {
		named := &e.DeadLetters[i]
		deliveryCount := uint8(min(max(named.DeliveryCount, 0), maxDeliveryCount))
		now := recordEnding{deadLetter: deadLetterStateOf(named), inferredAtCount: deliveryCount}
		now.isFailedRound = named.FailedRound
		if now.deadLetter == deadLetterLost && at > l.until {
			now.deadLetter = deadLetterLostLater
		}

		for _, r := range named.Ranges {
			if !isValidRange(r.First, r.Last) {
				continue
			}

			p.recordNoPayloadExample(e, named, int64(r.First))
			l.updateDeadLetterState(e, p, now, int64(r.First), int64(r.Last))
			if lossCauses[now.deadLetter] != "" && l.Since <= at && at <= l.until {
				l.deliveryEnds = append(l.deliveryEnds, deliveryEnd{
					partition:     p,
					member:        l.resolveDeadLetterSender(e, p),
					first:         int64(r.First),
					last:          int64(r.Last),
					at:            at,
					deliveryCount: deliveryCount,
					kind:          endSpoolLoss,
				})
			}
		}
	}
}

// updateDeadLetterState applies what an event says about the dead letters of some records.
func (l *Ledger) updateDeadLetterState(e *story.Event, p *Partition, reported recordEnding, first, last int64) {
	at := eventTime(e)
	state := reported.deadLetter
	var spooled int64 // how many more wait than before
	for r := range p.endings.Within(first, last) {
		if state == deadLetterExisting { // it is no new dead letter, so nothing counts it
			r.Value.deadLetter = state
			r.Value.inferredAtCount = reported.inferredAtCount
			l.Used.Marks += p.endings.Set(r.First, r.Last, r.Value)
			continue
		}

		inPeriod := l.Since <= at && at <= l.until
		if reported.isFailedRound && !r.Value.isFailedRound && inPeriod {
			r.Value.isFailedRound = true
			l.Used.Marks += p.endings.Set(r.First, r.Last, r.Value)
			l.topicTotalCellAt(p.Topic, at).FailedRounds += r.Size()
		}

		before := r.Value.deadLetter
		if before >= state {
			// After a reset of its group, a record gets another dead letter. A window does not know whether it still
			// counts the first.
			isNew := !r.Value.counted ||
				(l.Options.Window > 0 && p.History.At(r.First, r.First).Value.repeatedCount > 0)
			reportsDeadLetter := e.Type == event.TypeAck && state.exists()
			if reportsDeadLetter && inPeriod && isNew {
				r.Value.counted = true
				l.Used.Marks += p.endings.Set(r.First, r.Last, r.Value)
				l.getOrAddPeriod(&p.Topic.Periods, at).Letters += r.Size()
			}
			continue
		}

		r.Value.deadLetter = state
		if before == deadLetterNone {
			r.Value.inferredAtCount = reported.inferredAtCount
		}

		wasCounted := r.Value.counted
		isNewInPeriod := inPeriod && !before.exists()
		r.Value.counted = state.exists() && (wasCounted || isNewInPeriod)
		l.Used.Marks += p.endings.Set(r.First, r.Last, r.Value)

		if at <= l.until {
			l.addToTimeline(p, timeline.Key{
				Measure: timeline.DeadLetters,
				Detail:  deadLetterStateNames[state],
				Of:      timeline.Group,
			}, at, r.Size())
		}

		if state == deadLetterSpooled {
			spooled += r.Size()
		} else if before == deadLetterSpooled {
			spooled -= r.Size()
		}

		switch {
		case !inPeriod:
		case state.exists() && !before.exists():
			l.getOrAddPeriod(&p.Topic.Periods, at).Letters += r.Size()
			if state == deadLetterSpooled {
				l.topicTotalCellAt(p.Topic, at).Spooled += r.Size()
			}
		case !state.exists() && wasCounted:
			l.getOrAddPeriod(&p.Topic.Periods, at).Letters -= r.Size()
		}
	}

	p.Topic.updateSpoolActivity(e, state, spooled)
}

// deadLetterFailures sums up the latest streak of requests whose Rejects have got no dead letters.
type deadLetterFailures struct {
	First, Last micros.Time
	Requests    int64
	Reason      string
	Edited      int64 // Rejects that were withheld or made a Release
	Passed      bool  // some have reached the broker all the same
	Deliveries  deliveriesByCount
}

func (l *Ledger) recordDeadLetterFailure(e *story.Event, t *Topic) {
	if eventTime(e) < l.Since || len(e.Ack.Delivery) == 0 {
		return
	}

	for i := range e.Policy {
		action := &e.Policy[i]
		cause, _ := action.Facts()
		edited := action.Action == "change" || action.Action == "withhold"
		switch {
		case cause == event.CauseNoDeadLetter && edited:
			t.DeadLetterFailure.addRequest(e, action)
		case cause == event.CauseBreakerOpen && edited:
			t.Breaker.addRequest(e, action)
		case cause == event.CauseBreakerOpen && forwardsRejectWithoutDeadLetter(e):
			t.Breaker.addRequest(e, action)
			t.Breaker.Passed = true
		}
	}
}

// forwardsRejectWithoutDeadLetter reports whether the broker has got a Reject without a dead letter in an event. The
// event of each partition repeats what a policy says about the whole request.
func forwardsRejectWithoutDeadLetter(e *story.Event) bool {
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
		_, forwardedType := e.Ack.Types(offset)
		return forwardedType == event.AckReject && e.DeadLetter(offset) == nil
	})
}

func (f *deadLetterFailures) addRequest(e *story.Event, action *event.Action) {
	at := eventTime(e)
	if at > f.Last.Add(HistoricAfter) {
		*f = deadLetterFailures{}
	}

	f.First = Earliest(f.First, at)
	f.Last = max(f.Last, at)
	f.Requests++
	f.Reason = strings.Clone(action.Reason)

	for _, r := range action.Ranges {
		if !isValidRange(r.First, r.Last) || r.From == event.AckAccept {
			continue
		}

		for i := range e.Ack.Delivery { // one range can have records with different delivery counts
			held := &e.Ack.Delivery[i]
			if !isValidDelivery(held) {
				continue
			}
			size := max(int64(min(r.Last, held.Last)-max(r.First, held.First))+1, 0)
			f.Deliveries.add(clampedDeliveryCount(held), size)
			if r.From == event.AckReject {
				f.Edited += size
			}
		}
	}
}

var deadLetterStateNames = [...]string{
	deadLetterSpooled:        "spooled",
	deadLetterLost:           "lost",
	deadLetterProduced:       "written",
	deadLetterWithoutPayload: "without payload",
}

// noPayloadExample is the latest dead letter of a topic that lacks its payload.
type noPayloadExample struct {
	recordExample
	Reason string
}

func (p *Partition) recordNoPayloadExample(e *story.Event, l *event.DeadLetters, offset int64) {
	if deadLetterStateOf(l) != deadLetterWithoutPayload {
		return
	}
	bare, at := &p.Topic.NoPayloadExample, eventTime(e)
	if at > bare.At {
		bare.recordExample = recordExample{Partition: p, Offset: offset, At: at}
		bare.Reason = strings.Clone(cmp.Or(l.PayloadReason, l.Payload))
	}
}
