package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// A delivery that fails below the group's limit may still have been the last: the limit may just have been lowered, or
// may not be known. So it waits in the table of owed letters until that is clear.

// higherCountWait is how long a failed delivery waits for proof that an unknown limit is higher. It outlasts an
// application's backoff, a slow batch, and the restart of a consumer.
const higherCountWait = time.Minute

// reportFailure keeps a failed delivery, unless it is certain that the records come again.
func (p *Policy) reportFailure(first, last int64, failed *owed.Entry, group *groups.Settings) {
	deliveryCount := failed.Letter.DeliveryCount
	comesAgain := !group.Readable && !group.MayBeLast(deliveryCount) && failed.LastAttempt == owed.NotAwaited
	if deliveryCount < policy.MinDeliveryLimit || comesAgain {
		return
	}
	p.report(first, last, failed.Waiting(owed.Failed, failed.Letter.Time.Add(higherCountWait), group))
}

// newEntry describes the offsets of an item for the table of owed letters.
func (w *writeJob) newEntry(p *policy.Partition, it *deadLetterItem) *owed.Entry {
	return &owed.Entry{Letter: *w.newLetter(p, it), AcquiredAt: it.acquiredAt, IsDense: true}
}

// newReleasedEntry is for a Release that gets no dead letter.
func (w *writeJob) newReleasedEntry(p *policy.Partition, it *deadLetterItem) *owed.Entry {
	released := w.newEntry(p, it)
	if w.policy.shouldAwaitLastAttempt(&released.Letter, &w.group) {
		released.LastAttempt = owed.Awaited
		w.needsSave = true
	}
	return released
}

// recheckReleases keeps the Releases of the request that get no dead letter. It returns the delivery count from which a
// Release needs its dead letter now: the group's limit, or less if some payloads cannot wait.
func (w *writeJob) recheckReleases() (limit int) {
	limit = w.group.Limit
	if !w.group.Readable && w.group.LimitIsKnown && !w.policy.hasRetries {
		return limit
	}

	for i := range w.request.Partitions {
		p := &w.request.Partitions[i]
		for _, r := range w.policy.config.rangesToDeadLetterIfLastDelivery(p) {
			isReleaseBelowLimit := r.ackType == policy.Release && int(r.DeliveryCount) < limit
			alreadyForwarded := r.Forwarded == policy.Release || r.Forwarded == policy.Reject
			if isReleaseBelowLimit && !alreadyForwarded && !w.recheck(p, newItem(r)) {
				limit = int(r.DeliveryCount)
			}
		}
	}
	return limit
}

// recheck keeps the offsets of an item that is released. It reports whether their payloads will be available later.
// Under a known limit, they hardly ever need a dead letter, and their records are then fetched again.
func (w *writeJob) recheck(p *policy.Partition, it *deadLetterItem) (canWait bool) {
	failed := w.newReleasedEntry(p, it)
	failed.MayBeWritten = !w.group.LimitIsKnown

	canWait = true
	if it.deliveryCount >= policy.MinDeliveryLimit && w.group.AwaitsHigherCount(it.deliveryCount) {
		var fitted bool
		failed.Records = w.request.Records
		failed.Records, fitted = w.policy.copyRecords(owed.Run{First: it.offset, Last: it.lastOffset(), Value: failed})
		canWait = fitted || w.policy.source != nil
	}
	w.policy.reportFailure(it.offset, it.lastOffset(), failed, &w.group)
	return canWait
}

// recheckDelayedRelease keeps a Release again once the broker has it, because the limit may have been lowered during
// its delay, and no higher delivery count could follow before.
func (p *Policy) recheckDelayedRelease(req *policy.Request, decided *policy.Decided, piece *policy.Piece) {
	i := slices.IndexFunc(req.Held, func(h policy.Held) bool {
		return h.TopicID == decided.TopicID && h.Partition == decided.Index
	})
	if i < 0 {
		return
	}

	released := &policy.Partition{
		TopicID:  decided.TopicID,
		Topic:    decided.Topic,
		Index:    decided.Index,
		Acquired: req.Held[i].Acquired,
		Ranges:   []policy.Range{{First: piece.First, Last: piece.Last, Type: policy.Release}},
	}

	if piece.Asked != policy.Release {
		released.Changed = []policy.Piece{*piece}
	}

	w := &writeJob{policy: p, request: req, startedAt: p.deps.Now(), group: p.groups.Peek(string(req.GroupID))}
	for _, r := range p.config.rangesToDeadLetterIfLastDelivery(released) {
		failed := w.newReleasedEntry(released, newItem(r))
		failed.MayBeWritten = true
		p.reportFailure(r.First, r.Last, failed, &w.group)
	}
}
