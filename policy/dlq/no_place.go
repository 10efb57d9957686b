package dlq

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
)

// If neither its topic nor the spool takes a dead letter, the policy keeps trying to write it, and holds its group: the
// proxy pauses the deliveries. So the group's other records keep their delivery attempts, and stay safe in Kafka.

const unplacedRetryInterval = time.Second

var _ chainhook.GroupHolder = (*Policy)(nil)

// HeldGroups returns the groups that should get no records, because their dead letters have no place. The proxy finds
// it among its observers. Do not change the result.
func (p *Policy) HeldGroups() map[string]chainhook.Hold {
	if holds := p.candidates.holds.Load(); holds != nil {
		return *holds
	}
	return nil
}

// lacksPlace reports whether an item has no dead letter for a reason that ends when its topic or the spool works again.
// With forward, the user would rather lose records than wait for that.
func (p *Policy) lacksPlace(it *deadLetterItem) bool {
	wasAttempted := it.err != nil && it.topic != "" && !it.skipSpool
	if !wasAttempted || produce.Refused(it.err) || slices.Contains(p.config.OnFailure, Forward) {
		return false
	}
	if errors.Is(it.err, context.Canceled) { // the client is gone, or the policy is closed
		return false
	}
	return outbox.IsSpoolError(it.err) || !slices.Contains(p.config.OnFailure, Spool)
}

// awaitPlace keeps a range for further attempts. It returns false if there are too many candidates.
func (p *Policy) awaitPlace(unplaced archivedRange, cause error) bool {
	p.copyRecords(&unplaced) // the source has those that do not fit
	event := p.log.Error().Str("source_topic", unplaced.firstLetter.Topic).Str("group", unplaced.firstLetter.Group)
	p.notices.Send(event, time.Minute,
		"dead letters wait in memory until their topic or the spool takes them: "+notices.Cause(cause))
	return p.addCandidate(&candidate{archivedRange: unplaced, state: candidateUnplaced})
}

// holdGroupIfUnplaced keeps the last deliveries of a request whose dead letters have no place, and holds their group.
// Of the records that are delivered again, one is enough to find the end of the outage.
func (w *writeJob) holdGroupIfUnplaced() {
	_, isHeld := w.policy.HeldGroups()[w.group.Name]
	mustHold := false
	for _, p := range w.partitions {
		if p.hasState(stateProduced) { // the topic works, and the request was only too large
			continue
		}

		for _, it := range p.items {
			if it.state < stateReleased || !w.policy.lacksPlace(it) {
				continue
			}

			unplaced := archivedRange{
				firstLetter:    *w.newLetter(p.partition, it),
				lastOffset:     it.lastOffset(),
				records:        w.request.Records,
				acquiredAt:     it.acquiredAt,
				recordsExisted: true,
				withheld:       true,
			}
			if w.group.WillRedeliver(it.deliveryCount) {
				if isHeld || mustHold {
					continue
				}
				unplaced.lastOffset = it.offset
				unplaced.withheld = false
				unplaced.mayBeRedelivered = !w.group.MayBeLast(it.deliveryCount)
			}
			mustHold = w.policy.awaitPlace(unplaced, it.err) || mustHold
		}
	}

	if mustHold && !isHeld {
		w.policy.holdGroup(&w.group)
	}
}

func (p *Policy) holdGroup(group *groups.Settings) {
	set := p.candidates
	set.mu.Lock()
	defer set.mu.Unlock()

	holds := map[string]chainhook.Hold{group.Name: {StartsAtEarliest: group.StartsAtEarliest}}
	maps.Copy(holds, p.HeldGroups())
	set.holds.Store(&holds)
	set.isReviewed = set.isReviewed || p.tasks.Run(p.reviewCandidates)
}

// endHoldsLocked ends the holds of the groups that are owed no dead letter. The caller holds the lock of the
// candidates.
func (p *Policy) endHoldsLocked(owingGroups map[string]bool) {
	if len(p.HeldGroups()) == 0 {
		return
	}

	holds := map[string]chainhook.Hold{}
	for group := range p.HeldGroups() {
		if owingGroups[group] {
			// an operator may set earliest during the outage, to get the pause
			holds[group] = chainhook.Hold{StartsAtEarliest: p.groups.Current(group).StartsAtEarliest}
		} else {
			p.log.Info().Str("group", group).Msg("the dead letters of a group have a place again")
		}
	}
	p.candidates.holds.Store(&holds)
}

// retryUnplaced tries the dead letters of each group and source topic, until one still has no place.
func (p *Policy) retryUnplaced([]struct{}) {
	type route struct {
		group string
		topic codec.UUID
	}

	failed := map[route]bool{}
	for _, unplaced := range p.candidates.list(func(c *candidate) bool { return c.state == candidateUnplaced }) {
		key := route{group: unplaced.firstLetter.Group, topic: unplaced.firstLetter.TopicID}
		if !failed[key] {
			p.writeCandidate(&unplaced)
			failed[key] = unplaced.awaitsPlace
		}
	}
}
