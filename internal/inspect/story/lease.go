package story

import (
	"cmp"
	"unique"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// lockTolerance is how long after the end of a lock an acknowledgement without an error still counts.
// The broker's timer may be that late.
const lockTolerance = 250 * micros.Millisecond

// lease is one delivery of a record, and the state machine for what happens during it.
type lease struct {
	holder        unique.Handle[Holder]
	seq           uint64 // sequence number of its share.acquire event
	acquiredAt    micros.Time
	startedAt     micros.Time // acquiredAt, or else the time of the first fact
	lockEnd       micros.Time
	changedAt     micros.Time // time of the latest fact that counts
	broker        int32
	deliveryCount int16
	deliveryLimit int16
	flags         offsetEventFlags // the flags of its facts that apply to the whole delivery

	state        State // without regard to the delivery limit and dead letters; empty if nothing proves the delivery
	cause        Cause
	ackApplied   bool // the broker has applied an acknowledgement that ends the delivery
	ended        bool // the member no longer holds the record
	overtaken    bool // see markOvertakenLeases
	renewedLate  bool // a Renew came too late, so the proxy logs a longer lock than the broker has granted
	mayBeSettled bool // an acknowledgement may have settled the record
}

func newLease(f *offsetEvent) *lease {
	l := &lease{
		holder:        f.holder,
		acquiredAt:    f.acquiredAt,
		startedAt:     cmp.Or(f.acquiredAt, f.at),
		broker:        f.broker,
		deliveryCount: f.deliveryCount,
		flags:         f.flags & flagNotHeld,
	}

	if f.deliveryCount > 0 && f.kind != kindDeadLetter {
		l.state = Acquired
	}
	return l
}

func (l *lease) hasAny(oneOf offsetEventFlags) bool { return l.flags&oneOf != 0 }

// applyEvent applies the next fact. For an acknowledgement, it reports whether the member no longer held the record.
func (l *lease) applyEvent(f *offsetEvent) (ackedAfterLeaseEnd bool) {
	if f.isUnconfirmedClaim() {
		return l.ended
	}
	if !l.renewedLate {
		l.lockEnd = max(l.lockEnd, f.lockEnd)
	}
	if f.deliveryLimit > 0 && !l.hasAny(flagAtLimit) {
		l.deliveryLimit = f.deliveryLimit
		l.flags = l.flags&^(flagLimitFromBroker|flagLimitConfigured) | f.flags&(flagLimitFromBroker|flagLimitConfigured)
	}

	switch f.kind {
	case kindAcquire:
		l.seq = f.seq
		l.changedAt = max(l.changedAt, f.at)
	case kindLapse:
		l.applyEndWithoutAck(f)
	case kindDeadLetter:
		isFirstDeadLetter := f.hasAny(flagDeadLetter) && !l.hasAny(flagDeadLetter)
		// a policy knew that this delivery was the last
		if l.state.Waiting() && isFirstDeadLetter && f.deliveryCount == l.deliveryCount {
			l.flags |= flagAtLimit
		}
	default:
		ackedAfterLeaseEnd = l.applyAck(f)
	}

	l.flags |= f.flags & (flagDeadLetter | flagTxnMarker)
	return ackedAfterLeaseEnd
}

// applyAck applies an acknowledgement. A broker also reports no error for a record that is settled already, so its
// response proves something only while the member holds the record.
func (l *lease) applyAck(f *offsetEvent) (ackedAfterLeaseEnd bool) {
	deadline := l.lockEnd
	if f.hasAny(flagNoError) {
		deadline = deadline.Add(lockTolerance)
	}

	overdue := l.lockEnd > 0 && f.at.Add(micros.FromMillis(int64(f.delayMs))) > deadline
	if overdue && !l.ended && !l.mayBeSettled {
		l.flags |= flagLockExpired
	}

	ackedAfterLeaseEnd = l.ended || overdue
	if ackedAfterLeaseEnd && f.kind == kindRenew && f.hasAny(flagNoError) {
		l.renewedLate = true
	}
	if !ackedAfterLeaseEnd {
		l.flags |= f.flags & flagRedelivers
		l.changedAt = f.at
	}

	switch {
	case ackedAfterLeaseEnd:
		if f.hasAny(flagNoError) && !l.state.Settled() && !l.hasAny(flagAtLimit) {
			l.markUnknown(NotHeld, true)
		}
	case f.hasAny(flagTransactional) && f.hasAny(flagNoError|flagMayBeApplied):
		l.markUnknown(InTransaction, true)
	case f.hasAny(flagMayBeApplied) && f.kind != kindRenew:
		l.markUnknown(Unanswered, f.kind != kindRelease)
	case f.hasAny(flagNoError):
		l.applyConfirmedAck(f)
	}

	return ackedAfterLeaseEnd
}

// markUnknown makes the state unknown. If the record may be settled, the end of the lease will not clear that up.
func (l *lease) markUnknown(cause Cause, maySettle bool) {
	l.state, l.cause, l.mayBeSettled = Unknown, cmp.Or(l.cause, cause), l.mayBeSettled || maySettle
}

// applyConfirmedAck applies an acknowledgement that the broker has applied.
func (l *lease) applyConfirmedAck(f *offsetEvent) {
	l.cause = NoCause
	l.mayBeSettled = false
	l.flags = l.flags &^ flagRedelivers

	switch f.kind {
	case kindRenew:
		l.state = Acquired
		l.lockEnd = max(l.lockEnd, f.renewedLockEnd)
		return
	case kindAccept:
		l.state = Accepted
	case kindReject:
		l.state = Rejected
	case kindGap:
		l.state = NoRecord
		if f.hasAny(flagHadRecord) {
			l.state = Archived
		}
	case kindRelease:
		l.applyRelease(f)
	default:
		l.markUnknown(Unanswered, true)
	}

	l.ackApplied = true
	l.ended = true
}

// applyRelease applies a Release. A policy writes a dead letter for one only at the delivery limit.
func (l *lease) applyRelease(f *offsetEvent) {
	l.state = Released
	switch {
	case f.deliveryLimit > 0 && l.deliveryCount >= f.deliveryLimit:
		l.flags |= flagAtLimit
	case f.hasAny(flagDeadLetter) && !l.hasAny(flagDeadLetter|flagLimitFromBroker|flagLimitConfigured):
		// the policy knows a limit that the log does not
		l.deliveryLimit = l.deliveryCount
		l.flags = l.flags | flagAtLimit | flagLimitConfigured
	}
}

// applyEndWithoutAck applies the end of the lease.
func (l *lease) applyEndWithoutAck(f *offsetEvent) {
	l.flags |= f.flags & flagAtLimit
	if l.ended {
		return
	}

	l.ended = true
	l.changedAt = f.at
	l.flags |= f.flags & (flagRedelivers | flagBrokerClosed | flagLockExpired)

	// the proxy notices that later, when the record may long be with another member
	if f.hasAny(flagLockExpired) && l.lockEnd > 0 {
		l.changedAt = min(f.at, l.lockEnd)
	}
	if !l.mayBeSettled {
		l.state = Lapsed
		l.cause = NoCause
	}
}

// endedAtDeliveryLimit reports whether the delivery ended at the limit, so that the broker has archived the record.
func (l *lease) endedAtDeliveryLimit() bool {
	return l.state.Waiting() && l.hasAny(flagAtLimit) && !l.hasAny(flagRedelivers)
}

// wasFinalDeliveryAckedLate reports whether the member acknowledged the last delivery only after its lock, and before
// the proxy had noticed the end of that. A broker reports no error for a record that it has archived.
func (l *lease) wasFinalDeliveryAckedLate() bool {
	ackedAfterLeaseEnd := l.hasAny(flagLockExpired) && (l.state == Acquired || l.cause == NotHeld)
	reachedLimit := l.deliveryLimit > 0 && l.deliveryCount >= l.deliveryLimit
	return ackedAfterLeaseEnd && reachedLimit && !l.hasAny(flagRedelivers)
}
