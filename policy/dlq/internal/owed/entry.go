// Package owed keeps the records that may need a dead letter which no request will write: deliveries that may be the
// last, deliveries that have failed, and dead letters without a place. Start with [Table]. The function next has all
// transitions of a record, and docs/design.md shows them.
//
// A record stays in the table until it needs no dead letter, has one, or is counted as lost. Nobody keeps a second queue
// of this work. The package has no goroutine, Kafka client or clock.
package owed

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// State says what a record waits for. Within one delivery, the report of a later state replaces an earlier state.
type State uint8

// The states.
const (
	// Held means that a member holds the record, in a delivery that may be the last.
	Held State = iota
	// Settled means that the delivery was acknowledged, and needs no dead letter. The entry stays for a moment, because
	// a plugin can learn of an acknowledgement before it learns of the delivery.
	Settled
	// Failed means that the delivery has failed, and that it is not known yet whether it was the last.
	Failed
	// Lost means that the record has got no dead letter, and waits to be counted.
	Lost
	// Due means that the dead letter is to be written now.
	Due
	// Unplaced means that neither the topic nor the spool has taken the dead letter.
	Unplaced
	// Denied is Unplaced for an unsure entry whose topic denies access. It pages nobody, and holds no group.
	Denied

	stateCount
)

// LossRule says what it means if a record gets no dead letter. The strictest rule comes first.
type LossRule uint8

// The rules.
const (
	// Count means that the record is lost.
	Count LossRule = iota
	// CountAfterLateAck means that the lock has expired, but that the member may yet reject or release the record.
	CountAfterLateAck
	// CountAtLapse means that the member still holds the record, so the end of its lease brings another attempt.
	CountAtLapse
	// MayComeAgain means that the record is probably delivered again. It has a counter that pages nobody.
	MayComeAgain
	// ComesAgain means that nothing is lost.
	ComesAgain
)

// LastAttempt says why a Failed entry waits for the delivery after its own, which is the last.
type LastAttempt uint8

// The reasons.
const (
	// NotAwaited is for all other entries.
	NotAwaited LastAttempt = iota
	// Awaited means that the entry is only saved, in case the proxy is killed.
	Awaited
	// MayBeLost means that the proxy was killed. The last delivery gets a dead letter, unless it is seen in time.
	MayBeLost
)

// Partition is a partition as one share group sees it.
type Partition struct {
	Group string
	policy.PartitionID
}

// Entry describes the records of one delivery. A Run says which offsets. An entry in a Table never changes.
type Entry struct {
	Letter     letter.Letter  // without offset and payload
	AcquiredAt time.Time      // when the delivery began
	Records    policy.Records // may be nil
	Until      time.Time      // when the wait of a held, settled, failed or lost record ends

	State        State
	IfGivenUp    LossRule
	LastAttempt  LastAttempt
	IsDense      bool // each offset had a record
	IsWithheld   bool // the acknowledgement was not forwarded, so the member may repeat it
	MayBeWritten bool // an earlier attempt may have written the dead letters

	isBelowLimit bool // only a lowered limit would make this delivery the last
}

// Run is a range of offsets with their entry.
type Run = ranges.Run[*Entry]

// Partition returns the partition of the entry's records.
func (e *Entry) Partition() Partition {
	return Partition{
		Group:       e.Letter.Group,
		PartitionID: policy.PartitionID{Topic: e.Letter.TopicID, Index: e.Letter.Partition},
	}
}

// Waiting returns a copy that is Held, Settled or Failed until a time.
func (e *Entry) Waiting(state State, until time.Time, group *groups.Settings) *Entry {
	waiting := e.withLimit(group)
	waiting.State = state
	waiting.Until = until
	return &waiting
}

// Archived returns a copy that is Due, because the broker is known or presumed to have archived its records.
func (e *Entry) Archived(group *groups.Settings) *Entry {
	due := e.withLimit(group)
	due.State = Due
	due.LastAttempt = NotAwaited
	if due.Letter.LimitUnknown && int(due.Letter.DeliveryCount) < group.Limit {
		due.IfGivenUp = max(due.IfGivenUp, MayComeAgain)
		due.MayBeWritten = true
	}
	return &due
}

// withLimit notes what a group's delivery limit means for the entry. A Reject asks for its dead letter under any limit.
func (e *Entry) withLimit(group *groups.Settings) Entry {
	judged := *e
	judged.isBelowLimit = !group.MayBeLast(e.Letter.DeliveryCount)
	judged.Letter.LimitUnknown = !group.LimitIsKnown && e.Letter.Reason != letter.ClientReject
	return judged
}

// sameDeliverySlack is how far the times of one delivery can differ in a plugin, and after they were saved.
const sameDeliverySlack = 100 * time.Millisecond

// isLaterDeliveryThan compares deliveries by time, because a new leader repeats delivery counts.
func (e *Entry) isLaterDeliveryThan(other *Entry) bool {
	later := e.AcquiredAt.Sub(other.AcquiredAt)
	if later.Abs() > sameDeliverySlack {
		return later > 0
	}
	return e.Letter.DeliveryCount > other.Letter.DeliveryCount
}

// outlivesItsDelivery reports whether the entry needs its dead letter even if the record is delivered again. A later
// delivery only disproves a presumed end.
func (e *Entry) outlivesItsDelivery() bool { return e.State >= Due && !e.Letter.LimitUnknown }

// IsUnsure reports whether the dead letter is uncertain, and its record probably comes again.
func (e *Entry) IsUnsure() bool { return e.Letter.LimitUnknown && e.IfGivenUp == MayComeAgain }

// IsSaved reports whether the next process must know of the entry. e may be nil.
func (e *Entry) IsSaved() bool {
	if e == nil || e.State == Settled || e.IfGivenUp == ComesAgain {
		return false
	}
	return e.State > Failed || !e.isBelowLimit || e.LastAttempt != NotAwaited
}
