package story

import (
	"cmp"
	"math"
	"slices"
	"unique"

	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Holder is a member of a group, as one process of a proxy saw it.
type Holder struct{ Stream, Member string }

// offsetEvent is a fact: what one event says about one offset. A repeated event gives an equal fact. Times are by the
// clock of the holder's proxy. Numbers are 0 if the event does not have them.
type offsetEvent struct {
	holder         unique.Handle[Holder]
	seq            uint64
	at             micros.Time
	acquiredAt     micros.Time // time of the delivery
	lockEnd        micros.Time // end of the lock
	renewedLockEnd micros.Time // end of the lock after this renewal
	delayMs        int32       // how long policies held the request back, in milliseconds
	broker         int32
	deliveryCount  int16
	deliveryLimit  int16
	kind           offsetEventKind
	flags          offsetEventFlags
}

// offsetEventKind is what happened. For an acknowledgement, it is the type that the broker received.
type offsetEventKind uint8

const (
	kindAcquire offsetEventKind = iota
	kindWithheld
	kindRenew
	kindRelease
	kindAccept
	kindReject
	kindGap
	kindOtherAck
	kindLapse
	kindDeadLetter
)

func (k offsetEventKind) isAck() bool { return kindWithheld <= k && k <= kindOtherAck }

var ackKinds = map[string]offsetEventKind{
	"":               kindWithheld,
	event.AckRenew:   kindRenew,
	event.AckRelease: kindRelease,
	event.AckAccept:  kindAccept,
	event.AckReject:  kindReject,
	event.AckGap:     kindGap,
}

type offsetEventFlags uint16

const (
	flagNoError offsetEventFlags = 1 << iota // the broker responded without an error
	// the broker did not confirm the acknowledgement, but may have applied it
	flagMayBeApplied
	flagTransactional   // the acknowledgement is part of a transaction
	flagNotHeld         // the proxy knew of no delivery of the offset to this client
	flagHadRecord       // the client reported a gap, but there was a record
	flagRecovered       // the event was written after a crash, from the journal
	flagDeadLetter      // the event names a dead letter
	flagNoPayload       // the dead letter does not have the whole record
	flagPreserved       // a dead letter with the whole record is in its topic
	flagLimitFromBroker // a broker gave the delivery limit
	flagLimitConfigured // the delivery limit is configured for the group
	flagAtLimit         // the proxy took this delivery for the last
	flagLockExpired     // the lease ended with its lock
	// the record is delivered again whatever its count, as after a change of the leader
	flagRedelivers
	flagBrokerClosed // the broker ended the connection
	flagTxnMarker    // the offset has a transaction marker
)

func (e *offsetEvent) hasAny(oneOf offsetEventFlags) bool { return e.flags&oneOf != 0 }

func (e *offsetEvent) setFlagIf(flag offsetEventFlags, on bool) {
	if on {
		e.flags |= flag
	}
}

// isUnconfirmedClaim reports whether the fact is only a client's claim.
func (e *offsetEvent) isUnconfirmedClaim() bool {
	return e.hasAny(flagNotHeld) && !e.hasAny(flagNoError)
}

// compareOffsetEvents gives facts one order, whatever the order of their events was.
func compareOffsetEvents(a, b *offsetEvent) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.flags&flagRecovered, b.flags&flagRecovered),
		cmp.Compare(a.holder.Value().Stream, b.holder.Value().Stream),
		cmp.Compare(a.seq, b.seq), cmp.Compare(a.kind, b.kind))
}

// offsetEventFrom returns what an event says about an offset, if anything.
func offsetEventFrom(e *Event, offset int64) (offsetEvent, bool) {
	switch e.Type {
	case event.TypeAcquire:
		return offsetEventFromAcquire(e, offset)
	case event.TypeAck:
		return offsetEventFromAck(e, offset)
	case event.TypeLeaseLapsed, event.TypePresumedArchived:
		return offsetEventFromLapse(e, offset)
	case event.TypeDeadLetter:
		return offsetEventFromDeadLetter(e, offset)
	}
	return offsetEvent{}, false
}

func newOffsetEvent(k offsetEventKind, e *Event, delivery event.Delivery, limit event.Limit) offsetEvent {
	f := offsetEvent{
		kind:          k,
		holder:        unique.Make(Holder{Stream: e.Origin(), Member: e.Actor.MemberID}),
		seq:           e.Stream.Seq,
		at:            micros.FromTime(e.At()),
		deliveryCount: int16(min(delivery.Count, math.MaxInt16)),
		deliveryLimit: int16(limit.DeliveryLimit),
	}

	if e.Target.BrokerID != nil {
		f.broker = *e.Target.BrokerID
	}
	if !delivery.Acquired.IsZero() {
		f.acquiredAt = micros.FromTime(delivery.Acquired)
		if delivery.LockMs != nil && *delivery.LockMs > 0 {
			f.lockEnd = f.acquiredAt.Add(micros.FromMillis(*delivery.LockMs))
		}
	}

	if e.RecoveredFrom != "" {
		f.setFlagIf(flagRecovered, true)
		f.seq = 0 // the number is from another stream
	}

	f.setFlagIf(flagLimitFromBroker, limit.LimitSource == event.LimitFromBroker)
	f.setFlagIf(flagLimitConfigured, limit.LimitSource == event.LimitConfigured)
	return f
}

func offsetEventFromAcquire(e *Event, offset int64) (offsetEvent, bool) {
	delivery, ok := event.Find(e.Lease.Ranges, offset)
	lock := float64(e.Lease.LockTimeoutMs)
	delivery.Acquired = e.At()
	delivery.LockMs = &lock
	f := newOffsetEvent(kindAcquire, e, delivery, e.Lease.Limit)
	f.setFlagIf(flagTxnMarker, slices.Contains(e.Lease.Markers, event.Offset(offset)))
	return f, ok
}

// notLeaderErrors has the errors of a broker that no longer leads a partition from which it has delivered records.
var notLeaderErrors = []string{"UNKNOWN_TOPIC_OR_PARTITION", "NOT_LEADER_OR_FOLLOWER", "FENCED_LEADER_EPOCH"}

func offsetEventFromAck(e *Event, offset int64) (offsetEvent, bool) {
	clientType, sent := e.Ack.Types(offset)
	k, known := ackKinds[sent]
	if !known {
		k = kindOtherAck
	}

	delivery, seen := event.Find(e.Ack.Delivery, offset)
	f := newOffsetEvent(k, e, delivery, e.Ack.Limit)
	v := &e.Verdict
	f.setFlagIf(flagNoError, sent != "" && v.State == event.VerdictAccepted)
	outcomeUnknown := v.State == event.VerdictUnknown || (v.State == event.VerdictRefused && v.MayBeApplied())
	f.setFlagIf(flagMayBeApplied, sent != "" && outcomeUnknown)
	f.setFlagIf(flagRedelivers, v.State == event.VerdictRefused && slices.Contains(notLeaderErrors, v.ErrorName))
	f.setFlagIf(flagTransactional, e.Request.Carrier == event.CarrierTransaction)
	hasNoDelivery := !seen && e.Ack.DeliveryOmitted == 0
	f.setFlagIf(flagNotHeld, hasNoDelivery && (f.hasAny(flagRecovered) || slices.Contains(e.Anomalies, "ack_not_held")))
	f.setFlagIf(flagHadRecord,
		k == kindGap && (clientType != sent || slices.Contains(e.Anomalies, "gap_over_delivered")))
	f.setDeadLetterFlags(e.DeadLetter(offset))

	if k == kindRenew && e.Time.Reply != nil && e.Ack.LockTimeoutMs > 0 {
		f.renewedLockEnd = micros.FromTime(*e.Time.Reply).Add(micros.FromMillis(int64(e.Ack.LockTimeoutMs)))
	}

	for i := range e.Policy {
		f.delayMs += int32(e.Policy[i].ForwardMs)
	}
	return f, clientType != ""
}

func offsetEventFromLapse(e *Event, offset int64) (offsetEvent, bool) {
	delivery, ok := event.Find(e.Lease.Ranges, offset)
	f := newOffsetEvent(kindLapse, e, delivery, e.Lease.Limit)
	reason := e.Lease.Reason
	f.deliveryLimit = cmp.Or(f.deliveryLimit, int16(e.Lease.AssumedLimit))
	f.setFlagIf(flagAtLimit, e.Type == event.TypePresumedArchived)
	f.setFlagIf(flagLockExpired, e.Lease.Expired(delivery))
	f.setFlagIf(flagRedelivers, reason == event.ReasonRedelivered || reason == event.ReasonLeaderChanged)
	f.setFlagIf(flagBrokerClosed, reason == event.ReasonBrokerClosed)
	return f, ok
}

func offsetEventFromDeadLetter(e *Event, offset int64) (offsetEvent, bool) {
	deadLetter := e.DeadLetter(offset)
	if deadLetter == nil {
		return offsetEvent{}, false
	}
	f := newOffsetEvent(kindDeadLetter, e, event.Delivery{Count: deadLetter.DeliveryCount}, event.Limit{})
	f.setDeadLetterFlags(deadLetter)
	return f, true
}

func (e *offsetEvent) setDeadLetterFlags(l *event.DeadLetters) {
	e.setFlagIf(flagDeadLetter, l != nil && l.State != event.LetterLost)
	e.setFlagIf(flagNoPayload, l != nil && l.LacksPayload())
	isInTopic := l != nil && l.State != event.LetterLost && l.State != event.LetterSpooled
	e.setFlagIf(flagPreserved, isInTopic && !l.LacksPayload())
}
