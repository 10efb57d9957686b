package owed

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// Event is something that has happened to records. Events can come in any order.
type Event interface{ isEvent() }

// Reported says in which state a delivery is now. No other event adds records to a table.
type Reported struct{ Entry *Entry }

// Redelivered says that records were delivered again, in a delivery that is not the last.
type Redelivered struct{ Delivery *Entry }

// Lapsed says that the lease of a delivery has ended. If the delivery has failed, that was reported before.
type Lapsed struct{ Delivery *Entry }

// Written says that the records of a delivery have a durable dead letter.
type Written struct{ AcquiredAt time.Time }

// Copied gives an entry copies of its records.
type Copied struct {
	Entry   *Entry
	Records policy.Records
}

// Attempted is the result of trying to write the dead letters of an entry.
type Attempted struct {
	Entry   *Entry
	Result  Result
	Records policy.Records // for NoPlace and NoAccess: what further attempts can read
	Until   time.Time      // for GivenUp: until when an acknowledgement or a lapse can bring another attempt
}

// Result is the result of an attempt.
type Result uint8

// The results.
const (
	// Done means that the records have a dead letter, or need none.
	Done Result = iota
	// NoPlace means that a later attempt may succeed.
	NoPlace
	// NoAccess means that the entry is unsure, and that its topic denies access.
	NoAccess
	// GivenUp means that the dead letters were refused, or that the configuration wants none.
	GivenUp
)

// Reviewed is the passing of time, and what is known about the group by now.
type Reviewed struct {
	Now   time.Time
	Group *groups.Settings
	// LimitReadAt is when the latest finished attempt to read the group's limit began. A limit can be lowered at any
	// time, and the broker applies it at once. Reading it before each Release would slow all retries.
	LimitReadAt time.Time
	// IsStopping ends the wait for a higher delivery count. A needless dead letter is better than a missing one.
	IsStopping bool
	// EndsAllWaits is for a table that is closed or nearly full. Only held records and the read of a limit go on waiting.
	EndsAllWaits bool
}

func (Reported) isEvent()    {}
func (Redelivered) isEvent() {}
func (Lapsed) isEvent()      {}
func (Written) isEvent()     {}
func (Copied) isEvent()      {}
func (Attempted) isEvent()   {}
func (*Reviewed) isEvent()   {}

// next returns the entry of a record after an event. nil means that the record is not in the table.
func next(old *Entry, event Event) *Entry {
	if old == nil {
		if reported, ok := event.(Reported); ok {
			return reported.Entry
		}
		return nil
	}

	switch e := event.(type) {
	case Reported:
		news := e.Entry
		isLater := news.isLaterDeliveryThan(old)
		switch {
		case old.isLaterDeliveryThan(news):
		case isLater && (news.State >= Due || !old.outlivesItsDelivery()):
			return news
		case isLater && news.IsSaved(): // the old dead letter now stands for a delivery that may be the last
			return old.withRuleAtMost(MayComeAgain)
		case isLater:
		case old.State >= Due && news.State >= Due && news.State <= old.State && !old.IsUnsure():
			// After a withheld Reject, the lapse knows neither its reason nor its payload.
			return old.withRuleAtMost(news.IfGivenUp)
		case old.State >= Lost && news.State >= Due:
			return news.withRuleAtMost(old.IfGivenUp)
		case news.State == Failed && old.State == Failed && old.HasCopies() && !news.HasCopies():
			return news.withRecords(old.Records)
		case news.State >= old.State:
			return news
		}

	case Redelivered:
		if e.Delivery.isLaterDeliveryThan(old) && !old.outlivesItsDelivery() {
			return nil
		}

	case Lapsed:
		if old.State == Held && !old.isLaterDeliveryThan(e.Delivery) {
			return nil
		}

	case Written:
		if old.AcquiredAt.Sub(e.AcquiredAt) <= sameDeliverySlack { // a later delivery can fail in its own way
			return nil
		}

	case Copied:
		if old == e.Entry {
			return old.withRecords(e.Records)
		}

	case Attempted:
		switch {
		case old != e.Entry, e.Result == NoPlace && old.State == Unplaced, e.Result == NoAccess && old.State == Denied:
		case e.Result == NoPlace:
			return old.withState(Unplaced, time.Time{}).withRecords(e.Records)
		case e.Result == NoAccess:
			return old.withState(Denied, time.Time{}).withRecords(e.Records)
		case e.Result == Done, old.IfGivenUp == ComesAgain:
			return nil
		case old.IfGivenUp == CountAtLapse:
			return old.withState(Held, e.Until).withRecords(nil)
		default:
			return old.withState(Lost, e.Until).withRecords(nil)
		}

	case *Reviewed:
		hasWaited := !e.Now.Before(old.Until) || (e.EndsAllWaits && old.State != Held)
		deliveryCount := old.Letter.DeliveryCount
		switch {
		case old.State >= Due, old.State == Lost && !hasWaited:
		case old.State != Failed && hasWaited:
			return nil
		case old.LastAttempt == MayBeLost && (hasWaited || e.IsStopping):
			lost := *old
			lost.Letter.DeliveryCount++
			return lost.Archived(e.Group)
		case old.LastAttempt == MayBeLost:
		case old.LastAttempt == Awaited && hasWaited:
			return next(old.notAwaited(), e)
		case e.awaitsLimitRead(old), old.LastAttempt == Awaited && !e.Group.MayBeLast(deliveryCount):
			return old.updatedTo(e.Group)
		case !e.Group.MayBeLast(deliveryCount):
			return nil
		case old.State == Failed && (hasWaited || e.IsStopping || int(deliveryCount) >= e.Group.Limit):
			return old.Archived(e.Group)
		default:
			return old.updatedTo(e.Group)
		}
	}

	return old
}

func (r *Reviewed) awaitsLimitRead(entry *Entry) bool {
	return entry.State == Failed && r.Group.Readable && !r.LimitReadAt.After(entry.Letter.Time)
}

func (e *Entry) withState(state State, until time.Time) *Entry {
	changed := *e
	changed.State = state
	changed.Until = until
	return &changed
}

func (e *Entry) notAwaited() *Entry {
	changed := *e
	changed.LastAttempt = NotAwaited
	return &changed
}

func (e *Entry) withRecords(records policy.Records) *Entry {
	changed := *e
	changed.Records = records
	return &changed
}

func (e *Entry) withRuleAtMost(rule LossRule) *Entry {
	if e.IfGivenUp <= rule {
		return e
	}
	changed := *e
	changed.IfGivenUp = rule
	return &changed
}

// updatedTo returns e itself unless the group's limit means something else for it by now.
func (e *Entry) updatedTo(group *groups.Settings) *Entry {
	judged := e.withLimit(group)
	if judged.isBelowLimit == e.isBelowLimit && judged.Letter.LimitUnknown == e.Letter.LimitUnknown {
		return e
	}
	return new(judged)
}
