package audit

import (
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// leaseReasons are the values of lease.reason for leases that lapsed.
var leaseReasons = [...]string{
	policy.LockExpired: event.ReasonLockTimeout, policy.SessionClosed: event.ReasonSessionClosed, policy.ConnectionClosed: event.ReasonConnectionClosed,
	policy.ProxyStopped: event.ReasonProxyStopped, policy.Redelivered: redelivered, policy.BrokerClosed: event.ReasonBrokerClosed,
	policy.LeaderChanged: event.ReasonLeaderChanged,
}

const (
	redelivered     = event.ReasonRedelivered
	releasedAtLimit = event.ReasonReleased // lease.reason if a record was released after its last delivery
)

// maxLeases limits the ranges in a line about leases, so that the line stays below maxLine even with the longest ranges
// and names.
const maxLeases = 20

// lease is an item in the queue: a delivery, or the end of leases.
type lease struct {
	policy.Delivery
	lapsed bool
	why    policy.LapseReason
	at     time.Time
	limit  policy.DeliveryLimit     // at that time
	report *policy.DeadLetterReport // if set, the item is only about dead letters
}

// leases are pooled, because nearly each answer with records needs one.
var leases = sync.Pool{New: func() any { return new(lease) }}

// release returns the lease to the pool.
func (l *lease) release() {
	const keep = 64
	*l = lease{Delivery: policy.Delivery{Acquired: l.Acquired[:0]}}
	if cap(l.Acquired) <= keep {
		leases.Put(l)
	}
}

// Delivered queues a share.acquire event, if those are turned on. Like Observe, it never waits.
func (a *Auditor) Delivered(d *policy.Delivery) {
	a.writer.limits.Delivered(d)
	if a.acquisitions && a.writer.active() && len(d.Acquired) > 0 {
		a.lease(d, false, 0, d.Acquired[0].Acquired)
	}
}

// Lapsed queues the events for leases that ended without an acknowledgement.
func (a *Auditor) Lapsed(l *policy.Lapse) {
	if a.writer.active() {
		a.lease(&l.Delivery, true, l.Why, a.now())
	}
}

func (a *Auditor) lease(d *policy.Delivery, lapsed bool, why policy.LapseReason, at time.Time) {
	l := leases.Get().(*lease)
	all := joined(l.Acquired, d.Acquired)
	*l = lease{Delivery: *d, lapsed: lapsed, why: why, at: at}
	l.Acquired, l.Records, l.Markers = all, nil, append([]int64(nil), d.Markers...)
	if redelivery(all) {
		l.limit = a.writer.limits.Of(d.Group)
	}
	events := l.events()
	if events == [eventTypes]uint64{} { // there were only inverted ranges
		l.release()
		return
	}
	lines := (len(all) + maxLeases - 1) / maxLeases
	it := item{lease: l, seen: true, from: d.Client.Conn.ID, cost: int64(lines*(lineCost+len(d.Group)+len(d.Member)) + len(all)*2*rangeCost + len(d.Markers)*8)}
	if a.queue.put(it) {
		return
	}
	a.queue.drop(events, []byte(d.Group), at)
	for _, n := range events {
		a.metrics.drop(n)
	}
	l.release()
}

// last reports whether the broker will not deliver the records again.
func (l *lease) last(a policy.Acquisition) bool {
	return l.lapsed && l.why != policy.Redelivered && l.why != policy.LeaderChanged && isLast(a, l.limit)
}

// events returns how many events of each type the lease has.
func (l *lease) events() (n [eventTypes]uint64) {
	for _, a := range l.Acquired {
		switch {
		case !l.lapsed:
			n[shareAcquire] = 1
		case l.last(a):
			n[presumedArchived] = 1
		default:
			n[leaseLapsed] = 1
		}
	}
	return n
}

// redelivery reports whether any of the deliveries is not the first. Only then does the delivery limit matter.
func redelivery(all []policy.Acquisition) bool {
	return slices.ContainsFunc(all, func(a policy.Acquisition) bool { return a.DeliveryCount >= policy.MinDeliveryLimit })
}

// isLast reports whether the limit allows no further delivery.
func isLast(a policy.Acquisition, limit policy.DeliveryLimit) bool {
	return limit.Count > 0 && int(a.DeliveryCount) >= limit.Count
}
