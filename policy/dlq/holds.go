package dlq

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/internal/wiring/chainhook"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
)

// If a group's dead letters have no place, or fill the table of owed letters, the policy holds the group: the proxy
// pauses its deliveries. So the group's other records keep their delivery attempts, and stay safe in Kafka.

// groupHolds has the groups that should get no records.
type groupHolds struct {
	published atomic.Pointer[map[string]chainhook.Hold] // by group; writers hold mu, and replace the map

	mu      sync.Mutex
	blocked map[string][]deadLetterTopic // by group: the topics that have had no place for its dead letters
}

var _ chainhook.GroupHolder = (*Policy)(nil)

// HeldGroups returns the groups that should get no records, because their dead letters have no place. The proxy finds
// it among its observers. Do not change the result.
func (p *Policy) HeldGroups() map[string]chainhook.Hold {
	if holds := p.holds.published.Load(); holds != nil {
		return *holds
	}
	return nil
}

// forwardsOnFailure reports whether the user would rather lose records than pause a group.
func (c *Config) forwardsOnFailure() bool { return slices.Contains(c.OnFailure, Forward) }

// isHopeless reports whether another attempt to write the dead letter of an item would fail like this one.
func (it *deadLetterItem) isHopeless() bool {
	return it.skipSpool || produce.Refused(it.err) || errors.Is(it.err, outbox.ErrUnsureOverflow)
}

// lacksPlace reports whether an item has no dead letter for a reason that ends when its topic or the spool works again.
func (p *Policy) lacksPlace(it *deadLetterItem) bool {
	wasAttempted := it.err != nil && it.topic != ""
	if !wasAttempted || it.isHopeless() || p.config.forwardsOnFailure() {
		return false
	}
	if errors.Is(it.err, context.Canceled) { // the client is gone, or the policy is closed
		return false
	}
	return outbox.IsSpoolError(it.err) || !slices.Contains(p.config.OnFailure, Spool)
}

// holdGroupIfUnplaced keeps the last deliveries of a request whose dead letters have no place, and holds their group.
// Of the records that are delivered again, one is enough to find the end of the outage.
func (w *writeJob) holdGroupIfUnplaced() {
	hasProbe := w.policy.owed.Owes(w.group.Name) && w.policy.isHeld(w.group.Name)
	for _, p := range w.partitions {
		if p.hasState(stateProduced) { // the topic works, and the request was only too large
			continue
		}

		for _, it := range p.items {
			if it.state < stateReleased || !w.policy.lacksPlace(it) {
				continue
			}
			if !hasProbe || !w.group.WillRedeliver(it.deliveryCount) {
				w.keepUnplaced(p.partition, it)
				hasProbe = true
			}
			w.policy.holdGroup(w.group.Name, it.destination(), it.err)
		}
	}
}

// keepUnplaced keeps the offsets of a last delivery for further attempts, and the first offset of any other delivery.
func (w *writeJob) keepUnplaced(p *policy.Partition, it *deadLetterItem) {
	entry := w.newEntry(p, it)
	entry.State = owed.Unplaced
	entry.Records = w.request.Records
	unplaced := owed.Run{First: it.offset, Last: it.offset, Value: entry}
	switch {
	case !w.group.WillRedeliver(it.deliveryCount):
		unplaced.Last = it.lastOffset()
		entry.IsWithheld = true
		entry.IfGivenUp = owed.CountAtLapse
	case w.group.MayBeLast(it.deliveryCount):
		entry.IfGivenUp = owed.MayComeAgain
	default:
		entry.IfGivenUp = owed.ComesAgain
	}

	entry.Records, _ = w.policy.copyRecords(unplaced) // the source has those that do not fit
	w.policy.logUnplaced(&entry.Letter, it.err)
	w.policy.report(unplaced.First, unplaced.Last, entry)
}

func (p *Policy) isHeld(group string) bool {
	_, isHeld := p.HeldGroups()[group]
	return isHeld
}

// holdGroup holds a group until a topic, or the spool in its place, takes its dead letters again.
func (p *Policy) holdGroup(group string, topic deadLetterTopic, cause error) {
	p.holds.mu.Lock()
	defer p.holds.mu.Unlock()

	if slices.Contains(p.holds.blocked[group], topic) {
		return
	}
	p.holds.blocked[group] = append(p.holds.blocked[group], topic)

	holds := map[string]chainhook.Hold{group: {Cause: topic.topic + ": " + notices.Cause(cause)}}
	maps.Copy(holds, p.HeldGroups())
	p.holds.published.Store(&holds)
	p.reviews.wake()
}

// updateHolds holds the groups that fill the table of owed letters. It ends a hold when the group is owed no dead
// letter, and a further batch would have a place.
func (p *Policy) updateHolds() {
	p.holds.mu.Lock()
	defer p.holds.mu.Unlock()

	holds := map[string]chainhook.Hold{}
	for group, hold := range p.HeldGroups() {
		if p.owed.Owes(group) || slices.ContainsFunc(p.holds.blocked[group], p.isBlocked) {
			holds[group] = hold
			continue
		}
		delete(p.holds.blocked, group)
		p.log.Info().Str("group", group).Msg("the dead letters of a group have a place again")
	}

	for _, group := range p.owed.CrowdingGroups() {
		if _, isHeld := holds[group]; !isHeld && p.owed.Owes(group) && !p.config.forwardsOnFailure() {
			holds[group] = chainhook.Hold{Cause: "too many dead letters wait in memory"}
			p.log.Warn().Str("group", group).
				Msg("too many dead letters of a group wait in memory, so it gets no records until they are written")
		}
	}
	p.holds.published.Store(&holds)

	if len(holds) > 0 {
		p.urgency.RetryNow() // groups wait for the delivery of the spool
	}
}

func (p *Policy) isBlocked(topic deadLetterTopic) bool {
	return !p.outbox.HasPlaceForBatch(topic.record())
}
