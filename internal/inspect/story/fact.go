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

// fact is what one event says about one offset. A repeated event gives an equal fact. Times are by the clock of the
// holder's proxy. Numbers are 0 if the event does not have them.
type fact struct {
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
	kind           factKind
	flags          factFlags
}

// factKind is what happened. For an acknowledgement, it is the type that the broker received.
type factKind uint8

const (
	kindAcquire factKind = iota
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

func (k factKind) isAck() bool { return kindWithheld <= k && k <= kindOtherAck }

var ackKinds = map[string]factKind{
	"":               kindWithheld,
	event.AckRenew:   kindRenew,
	event.AckRelease: kindRelease,
	event.AckAccept:  kindAccept,
	event.AckReject:  kindReject,
	event.AckGap:     kindGap,
}

type factFlags uint16

const (
	flagNoError         factFlags = 1 << iota // the broker responded without an error
	flagMayBeApplied                          // the broker did not confirm the acknowledgement, but may have applied it
	flagTransactional                         // the acknowledgement is part of a transaction
	flagNotHeld                               // the proxy knew of no delivery of the offset to this client
	flagHadRecord                             // the client reported a gap, but there was a record
	flagRecovered                             // the event was written after a crash, from the journal
	flagDeadLetter                            // the event names a dead letter
	flagNoPayload                             // the dead letter does not have the whole record
	flagLimitFromBroker                       // a broker gave the delivery limit
	flagLimitConfigured                       // the delivery limit is configured for the group
	flagAtLimit                               // the proxy took this delivery for the last
	flagLockExpired                           // the lease ended with its lock
	// the record is delivered again whatever its count, as after a change of the leader
	flagRedelivers
	flagBrokerClosed // the broker ended the connection
	flagTxnMarker    // the offset has a transaction marker
)

func (f *fact) hasAny(oneOf factFlags) bool { return f.flags&oneOf != 0 }

func (f *fact) setFlagIf(flag factFlags, on bool) {
	if on {
		f.flags |= flag
	}
}

// isUnconfirmedClaim reports whether the fact is only a client's claim.
func (f *fact) isUnconfirmedClaim() bool { return f.hasAny(flagNotHeld) && !f.hasAny(flagNoError) }

// compareFacts gives facts one order, whatever the order of their events was.
func compareFacts(a, b *fact) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.flags&flagRecovered, b.flags&flagRecovered),
		cmp.Compare(a.holder.Value().Stream, b.holder.Value().Stream),
		cmp.Compare(a.seq, b.seq), cmp.Compare(a.kind, b.kind))
}

// factFromEvent returns what an event says about an offset, if anything.
func factFromEvent(e *Event, offset int64) (fact, bool) {
	switch e.Type {
	case event.TypeAcquire:
		return factFromAcquire(e, offset)
	case event.TypeAck:
		return factFromAck(e, offset)
	case event.TypeLeaseLapsed, event.TypePresumedArchived:
		return factFromLapse(e, offset)
	case event.TypeDeadLetter:
		return factFromDeadLetter(e, offset)
	}
	return fact{}, false
}

func newFact(k factKind, e *Event, delivery event.Delivery, limit event.Limit) fact {
	f := fact{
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

func factFromAcquire(e *Event, offset int64) (fact, bool) {
	delivery, ok := event.Find(e.Lease.Ranges, offset)
	lock := float64(e.Lease.LockTimeoutMs)
	delivery.Acquired = e.At()
	delivery.LockMs = &lock
	f := newFact(kindAcquire, e, delivery, e.Lease.Limit)
	f.setFlagIf(flagTxnMarker, slices.Contains(e.Lease.Markers, event.Offset(offset)))
	return f, ok
}

// notLeaderErrors has the errors of a broker that no longer leads a partition from which it has delivered records.
var notLeaderErrors = []string{"UNKNOWN_TOPIC_OR_PARTITION", "NOT_LEADER_OR_FOLLOWER", "FENCED_LEADER_EPOCH"}

func factFromAck(e *Event, offset int64) (fact, bool) {
	clientType, sent := e.Ack.Types(offset)
	k, known := ackKinds[sent]
	if !known {
		k = kindOtherAck
	}

	delivery, seen := event.Find(e.Ack.Delivery, offset)
	f := newFact(k, e, delivery, e.Ack.Limit)
	v := &e.Verdict
	f.setFlagIf(flagNoError, sent != "" && v.State == event.VerdictAccepted)
	outcomeUnknown := v.State == event.VerdictUnknown || (v.State == event.VerdictRefused && v.MayBeApplied())
	f.setFlagIf(flagMayBeApplied, sent != "" && outcomeUnknown)
	f.setFlagIf(flagRedelivers, v.State == event.VerdictRefused && slices.Contains(notLeaderErrors, v.ErrorName))
	f.setFlagIf(flagTransactional, e.Request.Carrier == event.CarrierTransaction)
	hasNoDelivery := !seen && e.Ack.DeliveryOmitted == 0
	f.setFlagIf(flagNotHeld, hasNoDelivery && (f.hasAny(flagRecovered) || slices.Contains(e.Anomalies, "ack_not_held")))
	f.setFlagIf(flagHadRecord, k == kindGap && (clientType != sent || slices.Contains(e.Anomalies, "gap_over_delivered")))
	f.setDeadLetterFlags(e.DeadLetter(offset))

	if k == kindRenew && e.Time.Reply != nil && e.Ack.LockTimeoutMs > 0 {
		f.renewedLockEnd = micros.FromTime(*e.Time.Reply).Add(micros.FromMillis(int64(e.Ack.LockTimeoutMs)))
	}

	for i := range e.Policy {
		f.delayMs += int32(e.Policy[i].ForwardMs)
	}
	return f, clientType != ""
}

func factFromLapse(e *Event, offset int64) (fact, bool) {
	delivery, ok := event.Find(e.Lease.Ranges, offset)
	f := newFact(kindLapse, e, delivery, e.Lease.Limit)
	reason := e.Lease.Reason
	f.deliveryLimit = cmp.Or(f.deliveryLimit, int16(e.Lease.AssumedLimit))
	f.setFlagIf(flagAtLimit, e.Type == event.TypePresumedArchived)
	f.setFlagIf(flagLockExpired, e.Lease.Expired(delivery))
	f.setFlagIf(flagRedelivers, reason == event.ReasonRedelivered || reason == event.ReasonLeaderChanged)
	f.setFlagIf(flagBrokerClosed, reason == event.ReasonBrokerClosed)
	return f, ok
}

func factFromDeadLetter(e *Event, offset int64) (fact, bool) {
	deadLetter := e.DeadLetter(offset)
	if deadLetter == nil {
		return fact{}, false
	}
	f := newFact(kindDeadLetter, e, event.Delivery{Count: deadLetter.DeliveryCount}, event.Limit{})
	f.setDeadLetterFlags(deadLetter)
	return f, true
}

func (f *fact) setDeadLetterFlags(l *event.DeadLetters) {
	f.setFlagIf(flagDeadLetter, l != nil && l.State != event.LetterLost)
	f.setFlagIf(flagNoPayload, l != nil && l.LacksPayload())
}
