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
	holder   unique.Handle[Holder]
	seq      uint64 // sequence number of its share.acquire event
	acquired micros.Time
	began    micros.Time // acquiredAt, or else the time of the first fact
	until    micros.Time
	changed  micros.Time // time of the latest fact that counts
	broker   int32
	count    int16
	limit    int16
	flags    flags // the flags of its facts that apply to the whole delivery

	state       State // without regard to the delivery limit and dead letters; empty if nothing proves the delivery
	cause       Cause
	answered    bool // the broker has applied an acknowledgement that ends the delivery
	ended       bool // the member no longer holds the record
	overtaken   bool // see markOvertaken
	renewedLate bool // a Renew came too late, so the proxy logs a longer lock than the broker has granted
	inDoubt     bool // an acknowledgement may have settled the record
}

func newLease(f *fact) *lease {
	l := &lease{holder: f.holder, acquired: f.acquired, began: cmp.Or(f.acquired, f.at), broker: f.broker, count: f.count, flags: f.flags & notHeld}
	if f.count > 0 && f.kind != kindLetter {
		l.state = Acquired
	}
	return l
}

func (l *lease) is(oneOf flags) bool { return l.flags&oneOf != 0 }

// apply applies the next fact. For an acknowledgement, it reports whether the member no longer held the record.
func (l *lease) apply(f *fact) (late bool) {
	if f.unconfirmed() {
		return l.ended
	}
	if !l.renewedLate {
		l.until = max(l.until, f.until)
	}
	if f.limit > 0 && !l.is(atLimit) {
		l.limit = f.limit
		l.flags = l.flags&^(limitKnown|limitSet) | f.flags&(limitKnown|limitSet)
	}
	switch f.kind {
	case kindAcquire:
		l.seq = f.seq
		l.changed = max(l.changed, f.at)
	case kindLapse:
		l.lapse(f)
	case kindLetter:
		isFirstDeadLetter := f.is(hasLetter) && !l.is(hasLetter)
		if l.state.Waiting() && isFirstDeadLetter && f.count == l.count { // a policy knew that this delivery was the last
			l.flags |= atLimit
		}
	default:
		late = l.acknowledge(f)
	}
	l.flags |= f.flags & (hasLetter | marker)
	return late
}

// acknowledge applies an acknowledgement. A broker also reports no error for a record that is settled already, so its
// response proves something only while the member holds the record.
func (l *lease) acknowledge(f *fact) (late bool) {
	deadline := l.until
	if f.is(noError) {
		deadline = deadline.Add(lockTolerance)
	}
	overdue := l.until > 0 && f.at.Add(micros.FromMillis(int64(f.delay))) > deadline
	if overdue && !l.ended && !l.inDoubt {
		l.flags |= lockExpired
	}
	late = l.ended || overdue
	if late && f.kind == kindRenew && f.is(noError) {
		l.renewedLate = true
	}
	if !late {
		l.flags |= f.flags & comesAgain
		l.changed = f.at
	}
	switch {
	case late:
		if f.is(noError) && !l.state.Settled() && !l.is(atLimit) {
			l.doubt(NotHeld, true)
		}
	case f.is(transactional) && f.is(noError|mayBeApplied):
		l.doubt(InTransaction, true)
	case f.is(mayBeApplied) && f.kind != kindRenew:
		l.doubt(Unanswered, f.kind != kindRelease)
	case f.is(noError):
		l.succeed(f)
	}
	return late
}

// doubt makes the state unknown. If the record may be settled, the end of the lease will not clear that up.
func (l *lease) doubt(why Cause, maySettle bool) {
	l.state, l.cause, l.inDoubt = Unknown, cmp.Or(l.cause, why), l.inDoubt || maySettle
}

// succeed applies an acknowledgement that the broker has applied.
func (l *lease) succeed(f *fact) {
	l.cause = NoCause
	l.inDoubt = false
	l.flags = l.flags &^ comesAgain
	switch f.kind {
	case kindRenew:
		l.state = Acquired
		l.until = max(l.until, f.renewed)
		return
	case kindAccept:
		l.state = Accepted
	case kindReject:
		l.state = Rejected
	case kindGap:
		l.state = NoRecord
		if f.is(hadRecord) {
			l.state = Archived
		}
	case kindRelease:
		l.release(f)
	default:
		l.doubt(Unanswered, true)
	}
	l.answered = true
	l.ended = true
}

// release applies a Release. A policy writes a dead letter for one only at the delivery limit.
func (l *lease) release(f *fact) {
	l.state = Released
	switch {
	case f.limit > 0 && l.count >= f.limit:
		l.flags |= atLimit
	case f.is(hasLetter) && !l.is(hasLetter|limitKnown|limitSet): // the policy knows a limit that the log does not
		l.limit = l.count
		l.flags = l.flags | atLimit | limitSet
	}
}

// lapse applies the end of the lease.
func (l *lease) lapse(f *fact) {
	l.flags |= f.flags & atLimit
	if l.ended {
		return
	}
	l.ended = true
	l.changed = f.at
	l.flags |= f.flags & (comesAgain | brokerClosed | lockExpired)
	if f.is(lockExpired) && l.until > 0 { // the proxy notices that later, when the record may long be with another member
		l.changed = min(f.at, l.until)
	}
	if !l.inDoubt {
		l.state = Lapsed
		l.cause = NoCause
	}
}

// isLast reports whether the delivery ended at the limit, so that the broker has archived the record.
func (l *lease) isLast() bool { return l.state.Waiting() && l.is(atLimit) && !l.is(comesAgain) }

// outlastedLastLock reports whether the member acknowledged the last delivery only after its lock, and before the proxy had
// noticed the end of that. A broker reports no error for a record that it has archived.
func (l *lease) outlastedLastLock() bool {
	late := l.is(lockExpired) && (l.state == Acquired || l.cause == NotHeld)
	reachedLimit := l.limit > 0 && l.count >= l.limit
	return late && reachedLimit && !l.is(comesAgain)
}
