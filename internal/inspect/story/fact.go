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

// fact is what one event says about one offset. A repeated event gives an equal fact. Times are by the clock of the holder's proxy. Numbers are 0 if the event does not have them.
type fact struct {
	holder   unique.Handle[Holder]
	seq      uint64
	at       micros.Time
	acquired micros.Time // time of the delivery
	until    micros.Time // end of the lock
	renewed  micros.Time // end of the lock after this renewal
	delay    int32       // how long policies held the request back, in milliseconds
	broker   int32
	count    int16
	limit    int16
	kind     kind
	flags    flags
}

// kind is what happened. For an acknowledgement, it is the type that the broker received.
type kind uint8

const (
	kindAcquire kind = iota
	kindWithheld
	kindRenew
	kindRelease
	kindAccept
	kindReject
	kindGap
	kindOtherAck
	kindLapse
	kindLetter
)

func (k kind) isAck() bool { return kindWithheld <= k && k <= kindOtherAck }

var ackKinds = map[string]kind{"": kindWithheld, event.AckRenew: kindRenew, event.AckRelease: kindRelease, event.AckAccept: kindAccept,
	event.AckReject: kindReject, event.AckGap: kindGap}

type flags uint16

const (
	noError       flags = 1 << iota // the broker responded without an error
	mayBeApplied                    // the broker did not confirm the acknowledgement, but may have applied it
	transactional                   // the acknowledgement is part of a transaction
	notHeld                         // the proxy knew of no delivery of the offset to this client
	hadRecord                       // the client reported a gap, but there was a record
	recovered                       // the event was written after a crash, from the journal
	hasLetter                       // the event names a dead letter
	lacksPayload                    // the dead letter does not have the whole record
	limitKnown                      // a broker gave the delivery limit
	limitSet                        // the delivery limit is configured for the group
	atLimit                         // the proxy took this delivery for the last
	lockExpired                     // the lease ended with its lock
	comesAgain                      // the record is delivered again whatever its count, as after a change of the leader
	brokerClosed                    // the broker ended the connection
	marker                          // the offset has a transaction marker
)

func (f *fact) is(oneOf flags) bool { return f.flags&oneOf != 0 }

func (f *fact) set(flag flags, on bool) {
	if on {
		f.flags |= flag
	}
}

// unconfirmed reports whether the fact is only a client's claim.
func (f *fact) unconfirmed() bool { return f.is(notHeld) && !f.is(noError) }

// compareFacts gives facts one order, whatever the order of their events was.
func compareFacts(a, b *fact) int {
	if a.at != b.at {
		return cmp.Compare(a.at, b.at)
	}
	return cmp.Or(cmp.Compare(a.flags&recovered, b.flags&recovered), cmp.Compare(a.holder.Value().Stream, b.holder.Value().Stream),
		cmp.Compare(a.seq, b.seq), cmp.Compare(a.kind, b.kind))
}

// factOf returns what an event says about an offset, if anything.
func factOf(e *Event, offset int64) (fact, bool) {
	switch e.Type {
	case event.TypeAcquire:
		return acquireFact(e, offset)
	case event.TypeAck:
		return ackFact(e, offset)
	case event.TypeLeaseLapsed, event.TypePresumedArchived:
		return lapseFact(e, offset)
	case event.TypeDeadLetter:
		return letterFact(e, offset)
	}
	return fact{}, false
}

func newFact(k kind, e *Event, held event.Delivery, limit event.Limit) fact {
	f := fact{kind: k, holder: unique.Make(Holder{e.Origin(), e.Actor.MemberID}), seq: e.Stream.Seq, at: micros.FromTime(e.At()),
		count: int16(min(held.Count, math.MaxInt16)), limit: int16(limit.DeliveryLimit)}
	if e.Target.BrokerID != nil {
		f.broker = *e.Target.BrokerID
	}
	if !held.Acquired.IsZero() {
		f.acquired = micros.FromTime(held.Acquired)
		if held.LockMs != nil && *held.LockMs > 0 {
			f.until = f.acquired.Add(micros.FromMillis(*held.LockMs))
		}
	}
	if e.RecoveredFrom != "" {
		f.set(recovered, true)
		f.seq = 0 // the number is from another stream
	}
	f.set(limitKnown, limit.LimitSource == event.LimitFromBroker)
	f.set(limitSet, limit.LimitSource == event.LimitConfigured)
	return f
}

func acquireFact(e *Event, offset int64) (fact, bool) {
	held, ok := event.Find(e.Lease.Ranges, offset)
	lock := float64(e.Lease.LockTimeoutMs)
	held.Acquired = e.At()
	held.LockMs = &lock
	f := newFact(kindAcquire, e, held, e.Lease.Limit)
	f.set(marker, slices.Contains(e.Lease.Markers, event.Offset(offset)))
	return f, ok
}

// notLeader has the errors of a broker that no longer leads a partition from which it has delivered records.
var notLeader = []string{"UNKNOWN_TOPIC_OR_PARTITION", "NOT_LEADER_OR_FOLLOWER", "FENCED_LEADER_EPOCH"}

func ackFact(e *Event, offset int64) (fact, bool) {
	asked, sent := e.Ack.Types(offset)
	k, known := ackKinds[sent]
	if !known {
		k = kindOtherAck
	}
	held, seen := event.Find(e.Ack.Delivery, offset)
	f := newFact(k, e, held, e.Ack.Limit)
	v := &e.Verdict
	f.set(noError, sent != "" && v.State == event.VerdictAccepted)
	outcomeUnknown := v.State == event.VerdictUnknown || v.State == event.VerdictRefused && v.MayBeApplied()
	f.set(mayBeApplied, sent != "" && outcomeUnknown)
	f.set(comesAgain, v.State == event.VerdictRefused && slices.Contains(notLeader, v.ErrorName))
	f.set(transactional, e.Request.Carrier == event.CarrierTransaction)
	hasNoDelivery := !seen && e.Ack.DeliveryOmitted == 0
	f.set(notHeld, hasNoDelivery && (f.is(recovered) || slices.Contains(e.Anomalies, "ack_not_held")))
	f.set(hadRecord, k == kindGap && (asked != sent || slices.Contains(e.Anomalies, "gap_over_delivered")))
	f.setLetter(e.DeadLetter(offset))
	if k == kindRenew && e.Time.Reply != nil && e.Ack.LockTimeoutMs > 0 {
		f.renewed = micros.FromTime(*e.Time.Reply).Add(micros.FromMillis(int64(e.Ack.LockTimeoutMs)))
	}
	for i := range e.Policy {
		f.delay += int32(e.Policy[i].ForwardMs)
	}
	return f, asked != ""
}

func lapseFact(e *Event, offset int64) (fact, bool) {
	held, ok := event.Find(e.Lease.Ranges, offset)
	f := newFact(kindLapse, e, held, e.Lease.Limit)
	reason := e.Lease.Reason
	f.limit = cmp.Or(f.limit, int16(e.Lease.AssumedLimit))
	f.set(atLimit, e.Type == event.TypePresumedArchived)
	f.set(lockExpired, e.Lease.Expired(held))
	f.set(comesAgain, reason == event.ReasonRedelivered || reason == event.ReasonLeaderChanged)
	f.set(brokerClosed, reason == event.ReasonBrokerClosed)
	return f, ok
}

func letterFact(e *Event, offset int64) (fact, bool) {
	letter := e.DeadLetter(offset)
	if letter == nil {
		return fact{}, false
	}
	f := newFact(kindLetter, e, event.Delivery{Count: letter.DeliveryCount}, event.Limit{})
	f.setLetter(letter)
	return f, true
}

func (f *fact) setLetter(l *event.DeadLetters) {
	f.set(hasLetter, l != nil && l.State != event.LetterLost)
	f.set(lacksPayload, l != nil && l.LacksPayload())
}
