package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// A delivery limit can be lowered at any time, and the broker applies it at once. Reading it before each Release would
// slow all retries. So the policy reads it afterwards, and writes the dead letters that turn out to be missing.

// minRecheckInterval is the shortest time between two such reads of a group's settings.
const minRecheckInterval = 500 * time.Millisecond

// queueLimitRecheck queues deliveries that ended below the known limit. No broker has a limit below 2.
func (p *Policy) queueLimitRecheck(group *groups.Settings, archived archivedRange) {
	if group.Readable && archived.firstLetter.DeliveryCount >= 2 && !p.rechecks.tryAdd(archived) {
		p.notices.Send(p.log.Warn().Str("group", group.Name), time.Hour,
			"too many records are released to check them all: if a delivery limit is lowered now, some get no dead letter")
	}
}

// queueReleasesForLimitRecheck queues the Releases of the request that get no dead letter.
func (w *writeJob) queueReleasesForLimitRecheck() {
	if !w.group.Readable {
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
// during its delay.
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

		p.queueLimitRecheck(&w.group, archivedRange{
			firstLetter:    *deadLetter,
			lastOffset:     run.Last,
			acquiredAt:     run.Acquired,
			recordsExisted: true,
			mayBeWritten:   true,
		})
	}
}

// queueLimitRecheck queues the offsets from it.offset to last. Their records are fetched again if they are needed.
func (w *writeJob) queueLimitRecheck(p *policy.Partition, it *deadLetterItem, last int64) {
	w.policy.queueLimitRecheck(&w.group, archivedRange{
		firstLetter:    *w.newLetter(p, it),
		lastOffset:     last,
		acquiredAt:     it.acquiredAt,
		recordsExisted: true,
	})
}

// recheckDeliveryLimits reads the limits again, and queues the records that have reached their limit as archived.
func (p *Policy) recheckDeliveryLimits(ranges []archivedRange) {
	reads := map[string]<-chan struct{}{}
	for i := range ranges {
		if name := ranges[i].firstLetter.Group; reads[name] == nil {
			reads[name] = p.groups.Refresh(name)
		}
	}

	for _, archived := range ranges {
		<-reads[archived.firstLetter.Group]
		if int(archived.firstLetter.DeliveryCount) >= p.groups.Peek(archived.firstLetter.Group).Limit {
			p.queueArchivedRange(archived)
		}
	}
	p.tasks.Sleep(minRecheckInterval)
}
