package story

import (
	"cmp"
	"slices"
	"time"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Noticed is the longest time between the end of a lock and its event in the log, on a busy machine.
const Noticed = 10 * time.Second

const (
	defaultLimit = 5   // the brokers' default; assumed for events without a limit
	lowestLimit  = 2   // the lowest limit that brokers allow
	maxFacts     = 128 // per Latest; enough for the highest limit that brokers allow, 25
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

	atLeast int16 // the delivery count, or else the lowest that it can be
	limit   int16
	flags   flags
	size    uint8
	cause   Cause
	state   State
	holder  unique.Handle[Holder]
	facts   *factList
}

// factList has the facts behind a Latest, because an event of another proxy can still change their order.
type factList struct {
	fact
	next *factList
}

// Acquire applies a share.acquire event to the record at an offset.
func (l Latest) Acquire(e *Event, offset int64) Latest { return l.with(acquireFact(e, offset)) }

// Acknowledge applies a share.ack event.
func (l Latest) Acknowledge(e *Event, offset int64) Latest { return l.with(ackFact(e, offset)) }

// Lapse applies a share.lease_lapsed or share.presumed_archived event.
func (l Latest) Lapse(e *Event, offset int64) Latest { return l.with(lapseFact(e, offset)) }

// DeadLetter applies a share.dead_letter event.
func (l Latest) DeadLetter(e *Event, offset int64) Latest { return l.with(letterFact(e, offset)) }

func (l Latest) with(f fact, concerned bool) Latest {
	if !concerned || f.unconfirmed() {
		return l
	}
	facts := make([]*fact, 0, 8)
	for known := l.facts; known != nil; known = known.next {
		if known.fact == f {
			return l
		}
		facts = append(facts, &known.fact)
	}
	list := &factList{f, l.facts}
	facts = append(facts, &list.fact)
	if len(facts) > maxFacts {
		facts = essential(facts)
		list = nil
		for _, f := range facts {
			list = &factList{*f, list}
		}
	}
	var r replay
	r.run(facts, nil)
	l = r.latest()
	l.facts, l.size = list, uint8(len(facts))
	return l
}

// essential returns half of the facts. It first drops what a member can repeat at will, and then the oldest.
func essential(facts []*fact) []*fact {
	weight := func(f *fact) int {
		isIneffectiveAck := f.kind != kindAcquire && f.kind < kindLapse && !f.is(noError|mayBeApplied|hasLetter)
		if f.is(notHeld) || f.kind == kindRenew || isIneffectiveAck {
			return 0
		}
		return 1
	}
	slices.SortFunc(facts, func(a, b *fact) int { return cmp.Or(weight(a)-weight(b), compareFacts(a, b)) })
	return facts[len(facts)/2:]
}

// latest returns the result of all deliveries.
func (r *replay) latest() Latest {
	l := Latest{state: Unknown, cause: LinesMissing}
	if d, stray := r.standing(); d != nil {
		l = Latest{Since: d.acquired, Until: d.until, Changed: d.changed, Count: d.count, atLeast: d.count, limit: d.limit,
			flags: d.flags &^ (atLimit | hasLetter), cause: d.cause, state: d.state, holder: d.holder}
		if d.count == 0 {
			l.atLeast = r.releases()
		}
		switch {
		case r.byClock && ambiguous(r.leases, d):
			l.state = Unknown
			l.cause = AmbiguousOrder
		case d.outlastedLastLock():
			l.state = Lapsed
			l.cause = NoCause
			l.flags |= atLimit
		case d.state == Acquired && d.is(lockExpired) && !stray: // the event about the lapse is still to come
			l.state = Lapsed
		case d.isLast(), d.count == 0 && d.state == Released && l.atLeast == cmp.Or(d.limit, defaultLimit):
			l.flags |= atLimit
		case stray && !d.state.Settled():
			l.state = Unknown
			l.cause = NotHeld
		}
	}
	if r.letter != nil {
		l.flags |= r.letter.flags & (hasLetter | lacksPayload)
	}
	for _, d := range r.leases {
		if d.is(marker) {
			l.state = NoRecord
			l.cause = NoCause
		}
		if d.is(lockExpired) {
			l.Expiries++
		}
	}
	return l
}

// Size returns the number of events that l remembers.
func (l *Latest) Size() int { return int(l.size) }

// Holder returns who received the latest delivery.
func (l *Latest) Holder() Holder {
	if l.holder == (unique.Handle[Holder]{}) {
		return Holder{}
	}
	return l.holder.Value()
}

// LacksPayload reports whether the record has a dead letter that does not have all of it.
func (l *Latest) LacksPayload() bool { return l.flags&lacksPayload != 0 }

// Scope is what a log shows about a group and topic, beyond the events of one record.
type Scope struct {
	Group        string
	End          micros.Time     // time of the log's last event
	HighestCount int             // highest delivery count of any record of the group
	Limit        int             // the group's delivery limit, if the brokers have reported it
	Streams      map[string]bool // streams with events of the group and topic
	Lacks        []coverage.Gap
	Unanswered   coverage.Unanswered // fetches of the group
}

// Result is the state of a record at the end of a log.
type Result struct {
	State        State
	Cause        Cause // why the state is Unknown
	AssumedLimit int   // the delivery limit that the state depends on, if it is only assumed
}

// Result returns the state of the record at the end of the log.
func (l *Latest) Result(in *Scope) Result {
	if l.state == Accepted { // nearly all records
		return Result{State: Accepted}
	}
	r := l.atDeliveryLimit(in)
	switch {
	case (r.State == Rejected || r.State == Archived) && l.flags&hasLetter != 0:
		r.State = DeadLettered
	case r.State.Settled() || r.State == Unknown:
	case l.overdue(in):
		return Result{State: Unknown, Cause: LinesMissing}
	case len(in.Lacks)+len(in.Unanswered) > 0:
		if cause := l.open().Doubt(in); cause != NoCause {
			return Result{State: Unknown, Cause: cause}
		}
	}
	return r
}

// resultAfterDeliveryLimit decides whether a released or lapsed record will be redelivered or was archived. Unless a broker has reported the limit, any higher delivery count in the group refutes it.
func (l *Latest) atDeliveryLimit(in *Scope) Result {
	r := Result{State: l.state, Cause: l.cause}
	known := l.flags&limitKnown != 0
	isLimitRefuted := !known && in.HighestCount > int(l.atLeast) && l.Count > 0
	if !l.state.Waiting() || l.flags&comesAgain != 0 || isLimitRefuted {
		return r
	}
	last := l.flags&atLimit != 0
	switch {
	case known:
	case in.Limit > 0 && l.Count > 0:
		last = int(l.Count) >= in.Limit
	case l.flags&limitSet == 0 && (last || l.atLeast >= lowestLimit):
		r.AssumedLimit = int(max(cmp.Or(l.limit, defaultLimit), l.atLeast))
		if !last {
			r.AssumedLimit = max(r.AssumedLimit, int(l.atLeast)+1)
		}
	}
	switch {
	case last && l.flags&brokerClosed != 0: // a restarted broker does not know of the delivery
		return Result{State: Unknown, Cause: BrokerGone}
	case last:
		r.State = Archived
	}
	return r
}

// overdue reports whether the lock expired long before the end of the log, which does not say what happened then.
func (l *Latest) overdue(in *Scope) bool {
	return l.state == Acquired && l.Until > 0 && in.End > l.Until.Add(micros.FromDuration(Noticed))
}

// open describes a record that is not settled.
func (l *Latest) open() *Open {
	o := &Open{Stream: l.Holder().Stream, Changed: l.Changed, Count: int(l.atLeast), Held: l.state == Acquired}
	if l.flags&(limitKnown|limitSet) != 0 {
		o.Limit = int(l.limit)
	}
	if l.flags&comesAgain != 0 {
		o.Count--
	}
	return o
}
