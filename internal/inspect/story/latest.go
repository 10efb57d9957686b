package story

import (
	"cmp"
	"slices"
	"time"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// MaxLapseLogDelay is the longest time between the end of a lock and its event in the log, on a busy machine.
const MaxLapseLogDelay = 10 * time.Second

const (
	defaultDeliveryLimit = 5   // the brokers' default; assumed for events without a limit
	minDeliveryLimit     = 2   // the lowest limit that brokers allow
	maxOffsetEvents      = 128 // per Latest; enough for the highest limit that brokers allow, 25
)

// Latest is the latest delivery of a record, with its result. The zero value means that no event mentions the record.
// It is a comparable value that never changes, so records with the same events can share one. The result does not
// depend on the order of the events, and a repeated event returns an equal value.
type Latest struct {
	Since    micros.Time // time of the delivery, which Renews do not change; 0 if unknown
	Until    micros.Time // end of the lock; 0 if unknown
	Changed  micros.Time // time of the last event that counts
	Count    int16       // delivery count; 0 if unknown
	Expiries int16       // number of deliveries whose lock expired

	minDeliveryCount int16 // the delivery count, or else the lowest that it can be
	deliveryLimit    int16
	flags            offsetEventFlags
	factCount        uint8
	cause            Cause
	state            State
	holder           unique.Handle[Holder]
	facts            *offsetEventList
}

// offsetEventList has the facts behind a Latest, because an event of another proxy can still change their order.
type offsetEventList struct {
	offsetEvent
	next *offsetEventList
}

// Acquire applies a share.acquire event to the record at an offset.
func (l Latest) Acquire(e *Event, offset int64) Latest {
	return l.withOffsetEvent(offsetEventFromAcquire(e, offset))
}

// Acknowledge applies a share.ack event.
func (l Latest) Acknowledge(e *Event, offset int64) Latest {
	return l.withOffsetEvent(offsetEventFromAck(e, offset))
}

// Lapse applies a share.lease_lapsed or share.presumed_archived event.
func (l Latest) Lapse(e *Event, offset int64) Latest {
	return l.withOffsetEvent(offsetEventFromLapse(e, offset))
}

// DeadLetter applies a share.dead_letter event.
func (l Latest) DeadLetter(e *Event, offset int64) Latest {
	return l.withOffsetEvent(offsetEventFromDeadLetter(e, offset))
}

func (l Latest) withOffsetEvent(f offsetEvent, coversOffset bool) Latest {
	if !coversOffset || f.isUnconfirmedClaim() {
		return l
	}

	facts := make([]*offsetEvent, 0, 8)
	for known := l.facts; known != nil; known = known.next {
		if known.offsetEvent == f {
			return l
		}
		facts = append(facts, &known.offsetEvent)
	}

	list := &offsetEventList{offsetEvent: f, next: l.facts}
	facts = append(facts, &list.offsetEvent)
	if len(facts) > maxOffsetEvents {
		facts = keepMostImportantHalf(facts)
		list = nil
		for _, f := range facts {
			list = &offsetEventList{offsetEvent: *f, next: list}
		}
	}

	var history leaseHistory
	history.applyEvents(facts, nil)
	l = history.summarizeAsLatest()
	l.facts, l.factCount = list, uint8(len(facts))
	return l
}

// keepMostImportantHalf returns half of the facts. It first drops what a member can repeat at will, and then the
// oldest.
func keepMostImportantHalf(facts []*offsetEvent) []*offsetEvent {
	weight := func(f *offsetEvent) int {
		isIneffectiveAck := f.kind != kindAcquire && f.kind < kindLapse &&
			!f.hasAny(flagNoError|flagMayBeApplied|flagDeadLetter)
		if f.hasAny(flagNotHeld) || f.kind == kindRenew || isIneffectiveAck {
			return 0
		}
		return 1
	}
	slices.SortFunc(facts, func(a, b *offsetEvent) int {
		return cmp.Or(weight(a)-weight(b), compareOffsetEvents(a, b))
	})
	return facts[len(facts)/2:]
}

// summarizeAsLatest returns the result of all deliveries.
func (history *leaseHistory) summarizeAsLatest() Latest {
	l := Latest{state: Unknown, cause: EventsMissing}
	if d, hasUnmatchedAck := history.stateDecidingLease(); d != nil {
		l = Latest{
			Since:            d.acquiredAt,
			Until:            d.lockEnd,
			Changed:          d.changedAt,
			Count:            d.deliveryCount,
			minDeliveryCount: d.deliveryCount,
			deliveryLimit:    d.deliveryLimit,
			flags:            d.flags &^ (flagAtLimit | flagDeadLetter),
			cause:            d.cause,
			state:            d.state,
			holder:           d.holder,
		}

		if d.deliveryCount == 0 {
			l.minDeliveryCount = history.countReleasesSinceSettled()
		}

		switch {
		case history.orderedByClock && isLastDeliveryAmbiguous(history.leases, d):
			l.state = Unknown
			l.cause = AmbiguousOrder
		case d.wasFinalDeliveryAckedLate():
			l.state = Lapsed
			l.cause = NoCause
			l.flags |= flagAtLimit
		case d.state == Acquired && d.hasAny(flagLockExpired) && !hasUnmatchedAck:
			// the event about the lapse is still to come
			l.state = Lapsed
		case d.endedAtDeliveryLimit(), d.deliveryCount == 0 && d.state == Released &&
			l.minDeliveryCount == cmp.Or(d.deliveryLimit, defaultDeliveryLimit):
			l.flags |= flagAtLimit
		case hasUnmatchedAck && !d.state.Settled():
			l.state = Unknown
			l.cause = NotHeld
		}
	}

	if history.deadLetter != nil {
		l.flags |= history.deadLetter.flags & (flagDeadLetter | flagNoPayload)
	}

	for _, d := range history.leases {
		if d.hasAny(flagTxnMarker) {
			l.state = NoRecord
			l.cause = NoCause
		}
		if d.hasAny(flagLockExpired) {
			l.Expiries++
		}
	}
	return l
}

// Size returns the number of events that l remembers.
func (l *Latest) Size() int { return int(l.factCount) }

// Holder returns who received the latest delivery.
func (l *Latest) Holder() Holder {
	if l.holder == (unique.Handle[Holder]{}) {
		return Holder{}
	}
	return l.holder.Value()
}

// LacksPayload reports whether the record has a dead letter that does not have all of it.
func (l *Latest) LacksPayload() bool { return l.flags&flagNoPayload != 0 }

// Scope is what a log shows about a group and topic, beyond the events of one record.
type Scope struct {
	Group        string
	End          micros.Time     // time of the log's last event
	HighestCount int             // highest delivery count of any record of the group
	Limit        int             // the group's delivery limit, if the brokers have reported it
	Streams      map[string]bool // streams with events of the group and topic
	Gaps         []coverage.Gap
	Unanswered   coverage.Unanswered // fetches of the group
}

// Result is the state of a record at the end of a log.
type Result struct {
	State        State
	Cause        Cause // why the state is Unknown
	AssumedLimit int   // the delivery limit that the state depends on, if it is only assumed
}

// Result returns the state of the record at the end of the log.
func (l *Latest) Result(scope *Scope) Result {
	if l.state == Accepted { // nearly all records
		return Result{State: Accepted}
	}

	r := l.resultAfterDeliveryLimit(scope)
	switch {
	case (r.State == Rejected || r.State == Archived) && l.flags&flagDeadLetter != 0:
		r.State = DeadLettered
	case r.State.Settled() || r.State == Unknown:
	case l.isLapseEventOverdue(scope):
		return Result{State: Unknown, Cause: EventsMissing}
	case len(scope.Gaps)+len(scope.Unanswered) > 0:
		if cause := l.asUnsettledRecord().UnknownCause(scope); cause != NoCause {
			return Result{State: Unknown, Cause: cause}
		}
	}

	return r
}

// resultAfterDeliveryLimit decides whether a released or lapsed record will be redelivered or was archived. Unless a
// broker has reported the limit, any higher delivery count in the group refutes it.
func (l *Latest) resultAfterDeliveryLimit(scope *Scope) Result {
	r := Result{State: l.state, Cause: l.cause}
	known := l.flags&flagLimitFromBroker != 0
	isLimitRefuted := !known && scope.HighestCount > int(l.minDeliveryCount) && l.Count > 0
	// As in wasFinalDeliveryAckedLate, for a limit that only the brokers know. A higher count had another limit.
	isFinalAckLate := l.cause == NotHeld && l.flags&flagLockExpired != 0 && !known &&
		scope.Limit > 0 && int(l.Count) == scope.Limit
	if (!l.state.Waiting() && !isFinalAckLate) || isLimitRefuted {
		return r
	}
	if l.flags&flagRedelivers != 0 {
		// The former leader still archives the record if the lock expires before the new one has loaded the partition.
		if l.state.Waiting() && int(l.Count) >= l.likelyDeliveryLimit(scope) {
			return Result{State: Unknown, Cause: LeaderChanged}
		}
		return r
	}

	last := l.flags&flagAtLimit != 0
	switch {
	case known:
	case scope.Limit > 0 && l.Count > 0:
		last = int(l.Count) >= scope.Limit
	case l.flags&flagLimitConfigured == 0 && (last || l.minDeliveryCount >= minDeliveryLimit):
		r.AssumedLimit = int(max(cmp.Or(l.deliveryLimit, defaultDeliveryLimit), l.minDeliveryCount))
		if !last {
			r.AssumedLimit = max(r.AssumedLimit, int(l.minDeliveryCount)+1)
		}
	}

	switch {
	case last && l.flags&flagBrokerClosed != 0: // a restarted broker does not know of the delivery
		return Result{State: Unknown, Cause: BrokerGone}
	case last:
		r.State = Archived
		r.Cause = NoCause
	}
	return r
}

// likelyDeliveryLimit prefers the limit that a broker had at the time of the delivery.
func (l *Latest) likelyDeliveryLimit(scope *Scope) int {
	if l.flags&flagLimitFromBroker != 0 {
		return int(l.deliveryLimit)
	}
	return cmp.Or(scope.Limit, int(l.deliveryLimit), defaultDeliveryLimit)
}

// isLapseEventOverdue reports whether the lock expired long before the end of the log, which does not say what happened
// then.
func (l *Latest) isLapseEventOverdue(scope *Scope) bool {
	return l.state == Acquired && l.Until > 0 && scope.End > l.Until.Add(micros.FromDuration(MaxLapseLogDelay))
}

// asUnsettledRecord describes a record that is not settled.
func (l *Latest) asUnsettledRecord() *UnsettledRecord {
	o := &UnsettledRecord{
		Stream:  l.Holder().Stream,
		Changed: l.Changed,
		Count:   int(l.minDeliveryCount),
		Held:    l.state == Acquired,
	}

	if l.flags&(flagLimitFromBroker|flagLimitConfigured) != 0 {
		o.Limit = int(l.deliveryLimit)
	}
	if l.flags&flagRedelivers != 0 {
		o.Count--
	}
	return o
}
