package story

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Lease follows one delivery of a record, by the rules that Latest applies to all of them. It takes constant time and
// memory for an event, which suits readers that count whole logs. The events must be about this delivery. Its
// acknowledgements must come in the order in which they were sent, as they do in the log of one proxy.
//
// A Lease is a value. Copy it to go on differently for some of the records that were delivered together.
type Lease struct {
	lease lease
	// pendingLapse is applied when the state is read. An acknowledgement is logged with its response, so one that was
	// sent before the lease ended can still follow.
	pendingLapse *offsetEvent
}

// LeaseStatus is what the events so far say about a delivery.
type LeaseStatus struct {
	State        State       // without regard to the delivery limit and dead letters
	Cause        Cause       // why the state is Unknown
	Until        micros.Time // end of the lock; 0 if unknown
	Changed      micros.Time // time of the last event that counts
	Limit        int         // the delivery limit in its events; 0 if they have none
	AckApplied   bool        // the broker has applied an acknowledgement that ends the delivery
	Ended        bool        // the member no longer holds the record
	Expired      bool        // the lock expired before an acknowledgement ended the delivery
	Last         bool        // the delivery ended at the delivery limit, as its proxy knew it
	LimitAssumed bool        // neither a broker nor a setting has given it
	LimitChecked bool        // a broker has given it
	Moved        bool        // the partition got a new leader, or the broker has delivered the record again
}

// Apply applies an event to the record at an offset. The first event must name the delivery. For an acknowledgement,
// Apply reports whether the member no longer held the record.
func (l *Lease) Apply(e *Event, offset int64) (ackedAfterLeaseEnd bool) {
	f, coversOffset := offsetEventFrom(e, offset)
	if !coversOffset {
		return false
	}
	if l.lease.startedAt == 0 {
		l.lease = *newLease(&f)
	}
	if l.pendingLapse != nil && (f.kind == kindLapse || l.pendingLapse.at < f.at) {
		l.lease.applyEvent(l.pendingLapse)
		l.pendingLapse = nil
	}

	if f.kind == kindLapse {
		lapse := f
		l.pendingLapse = &lapse
		return false
	}
	return l.lease.applyEvent(&f)
}

func (l *Lease) withPendingLapse() lease {
	now := l.lease
	if l.pendingLapse != nil {
		now.applyEvent(l.pendingLapse)
	}
	return now
}

// Status returns the state of the delivery.
func (l *Lease) Status() LeaseStatus {
	now := l.withPendingLapse()
	return LeaseStatus{
		State:      now.state,
		Cause:      now.cause,
		Until:      now.lockEnd,
		Changed:    now.changedAt,
		Limit:      int(now.deliveryLimit),
		AckApplied: now.ackApplied,
		Ended:      now.ended,
		Expired:    now.hasAny(flagLockExpired),
		Last:       now.endedAtDeliveryLimit(),
		Moved:      now.hasAny(flagRedelivers),

		LimitAssumed: !now.hasAny(flagLimitFromBroker | flagLimitConfigured),
		LimitChecked: now.hasAny(flagLimitFromBroker),
	}
}

// Result returns the state of the record at the end of the log, if this delivery was its latest.
func (l *Lease) Result(scope *Scope) Result {
	now := l.withPendingLapse()
	history := leaseHistory{leases: []*lease{&now}}
	latest := history.summarizeAsLatest()
	return latest.Result(scope)
}

// Overdue reports whether the lock ended so long before now that a running proxy would have logged it.
func (s *LeaseStatus) Overdue(now time.Time) bool {
	return !s.Ended && s.Until > 0 && micros.FromTime(now) > s.Until.Add(micros.FromDuration(MaxLapseLogDelay))
}

// AtLimit reports whether the delivery is the last that the limit allows, however it ends.
func (l *Lease) AtLimit() bool {
	now := l.withPendingLapse()
	return now.deliveryLimit > 0 && now.deliveryCount >= now.deliveryLimit
}
