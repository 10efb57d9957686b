package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// A delivery that fails below the group's limit may still have been the last: the limit may just have been lowered, or
// may not be known. So it becomes a candidate, and a review writes the dead letters that turn out to be missing.

// warnInterval is for warnings about a lasting state.
const warnInterval = time.Hour

// addFailedDelivery makes a failed delivery a candidate, unless it is certain that the records come again.
func (p *Policy) addFailedDelivery(group *groups.Settings, failed archivedRange) {
	deliveryCount := failed.firstLetter.DeliveryCount
	mayBeLast := group.MayBeLast(deliveryCount)
	if deliveryCount < policy.MinDeliveryLimit || (!group.Readable && !mayBeLast) {
		return
	}

	dueAt := failed.firstLetter.Time.Add(higherCountWait)
	switch {
	case p.addCandidate(&candidate{archivedRange: failed, state: candidateFailed, dueAt: dueAt}):
	case mayBeLast:
		failed.markIfLimitUnknown(group)
		p.queueArchivedRange(failed)
	default:
		p.notices.Send(p.log.Warn().Str("group", group.Name), warnInterval,
			"too many records are released to check them all: if a delivery limit is lowered now, some get no dead letter")
	}
}

// markIfLimitUnknown marks a range that is only presumed to be archived. A Reject asks for its dead letter anyway.
func (archived *archivedRange) markIfLimitUnknown(group *groups.Settings) {
	if group.LimitIsKnown || archived.firstLetter.Reason == letter.ClientReject {
		return
	}
	archived.firstLetter.LimitUnknown = true
	if int(archived.firstLetter.DeliveryCount) < group.Limit { // most of these come again, and so are no loss
		archived.mayBeRedelivered = true
		archived.mayBeWritten = true
	}
}

// queueReleasesForLimitRecheck queues the Releases of the request that get no dead letter.
func (w *writeJob) queueReleasesForLimitRecheck() {
	if !w.group.Readable && w.group.LimitIsKnown {
		return
	}

	for i := range w.request.Partitions {
		p := &w.request.Partitions[i]
		for _, r := range w.policy.config.rangesToDeadLetterIfLastDelivery(p) {
			isReleaseBelowLimit := r.ackType == policy.Release && int(r.DeliveryCount) < w.group.Limit
			alreadyForwarded := r.Forwarded == policy.Release || r.Forwarded == policy.Reject
			if isReleaseBelowLimit && !alreadyForwarded {
				w.queueLimitRecheck(p, &deadLetterItem{
					offset:        r.First,
					ackType:       policy.Release,
					deliveryCount: r.DeliveryCount,
					acquiredAt:    r.Acquired,
				}, r.Last)
			}
		}
	}
}

// queueDelayedReleaseRecheck queues a Release again once the broker has it, because the limit may have been lowered
// during its delay, and no higher delivery count could follow before.
func (p *Policy) queueDelayedReleaseRecheck(req *policy.Request, decided *policy.Decided, piece *policy.Piece) {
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
	for _, run := range p.config.rangesToDeadLetterIfLastDelivery(released) {
		deadLetter := w.newLetter(released, &deadLetterItem{
			offset:        run.First,
			ackType:       policy.Release,
			deliveryCount: run.DeliveryCount,
		})

		p.addFailedDelivery(&w.group, archivedRange{
			firstLetter:    *deadLetter,
			lastOffset:     run.Last,
			acquiredAt:     run.Acquired,
			recordsExisted: true,
			mayBeWritten:   true,
		})
	}
}

// queueLimitRecheck queues the offsets from it.offset to last. Under a known limit, they hardly ever need a dead letter,
// and their records are then fetched again.
func (w *writeJob) queueLimitRecheck(p *policy.Partition, it *deadLetterItem, last int64) {
	failed := archivedRange{
		firstLetter:    *w.newLetter(p, it),
		lastOffset:     last,
		acquiredAt:     it.acquiredAt,
		recordsExisted: true,
		mayBeWritten:   !w.group.LimitIsKnown,
	}

	if w.group.AwaitsHigherCount(it.deliveryCount) {
		failed.records = w.request.Records
		if fitted := w.policy.copyRecords(&failed); !fitted && w.policy.source == nil {
			// Nothing could bring the payloads back, so this request writes the dead letters.
			w.group.Limit = int(it.deliveryCount)
		}
	}
	w.policy.addFailedDelivery(&w.group, failed)
}
