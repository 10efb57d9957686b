package redrive

import (
	"slices"
	"time"
	"unique"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// The values of Letter.State, and of the filter state.
const (
	stateOpen        = "open"
	stateUnconfirmed = "unconfirmed"
	stateScheduled   = "scheduled"
	stateReplayed    = "replayed"
	stateDiscarded   = "discarded"
	stateAccepted    = "accepted"
)

var states = []string{stateOpen, stateUnconfirmed, stateScheduled, stateReplayed, stateDiscarded, stateAccepted}

// state is the one decision of what has become of a dead letter. Its catalog must have tracked replays.
func (dead *deadLetter) state() string {
	switch {
	case len(dead.replayedTo) > 0:
		return stateReplayed
	case dead.discarded:
		return stateDiscarded
	case dead.accepted:
		return stateAccepted
	case dead.unconfirmed, dead.isBeforeOldPosition:
		return stateUnconfirmed
	case dead.round != (round{}) && dead.obstacle.cause == "":
		return stateScheduled
	}
	return stateOpen
}

// openSince returns from when a person could have decided about the dead letter.
func (dead *deadLetter) openSince() time.Time {
	if due := dead.round.due(); due.After(dead.Time) && due.Before(time.Now()) {
		return due
	}
	return dead.Time
}

// isClosed reports whether nobody has to decide about the dead letter. Nothing opens it again.
func (dead *deadLetter) isClosed() bool {
	return len(dead.replayedTo) > 0 || dead.discarded || dead.accepted
}

// IsOpen reports whether the dead letter's record is known to have failed, and to be neither replayed, discarded nor
// accepted later.
func (l *Letter) IsOpen() bool { return l.State == stateOpen }

// IsUnconfirmed reports whether the dead letter would be open, except that its record may have been delivered again.
func (l *Letter) IsUnconfirmed() bool { return l.State == stateUnconfirmed }

// IsScheduled reports whether the dead letter waits for its round.
func (l *Letter) IsScheduled() bool { return l.State == stateScheduled }

// NeedsHistory reports whether the filter selects by state.
func (f Filter) NeedsHistory() bool {
	return slices.ContainsFunc(f.terms, func(t filterTerm) bool { return t.key == "state" })
}

// splitByState separates the terms that can be checked only when the whole topic has been read.
func (f Filter) splitByState() (onLetter, onState Filter) {
	for _, t := range f.terms {
		if t.key == "state" {
			onState.terms = append(onState.terms, t)
		} else {
			onLetter.terms = append(onLetter.terms, t)
		}
	}
	return onLetter, onState
}

// asksForReplayed reports whether the filter names the state replayed.
func (f Filter) asksForReplayed() bool {
	return slices.ContainsFunc(f.terms, func(t filterTerm) bool {
		return t.key == "state" && !t.negated && slices.Contains(t.values, stateReplayed)
	})
}

// failure is what decides the state of a dead letter. Later records of its topic can change that state, so a reader
// keeps this until it has read them. It is small, and has nothing of the payload but a checksum.
type failure struct {
	origin               unique.Handle[failureOrigin]
	offset               int64 // in the source partition
	failedAtMs, recordMs int64 // since 1970
	checksum             uint32
	deliveryCount        int16
	limitUnknown         bool
	isFromOtherWriter    bool
}

// failureOrigin has the facts that many failures share.
type failureOrigin struct {
	dlqTopic, group, topic, topicID, target string
	partition                               int32
}

func (dead *deadLetter) failure() failure {
	return failure{
		origin: unique.Make(failureOrigin{
			dlqTopic:  dead.dlqTopic,
			group:     dead.Group,
			topic:     dead.source.Topic,
			topicID:   dead.source.TopicID,
			target:    dead.source.Target,
			partition: dead.source.Partition,
		}),
		offset:            dead.source.Offset,
		failedAtMs:        dead.Time.UnixMilli(),
		recordMs:          dead.Timestamp.UnixMilli(),
		checksum:          dead.source.Checksum,
		deliveryCount:     dead.DeliveryCount,
		limitUnknown:      dead.LimitUnknown,
		isFromOtherWriter: dead.isFromOtherWriter,
	}
}

// judge returns the dead letter of a failure, as far as that describes it, in its present state.
func (c *catalog) judge(f failure) deadLetter {
	origin := f.origin.Value()
	dead := deadLetter{
		dlqTopic:          origin.dlqTopic,
		isFromOtherWriter: f.isFromOtherWriter,
		Info: letter.Info{
			Group:         origin.group,
			Topic:         origin.topic,
			Partition:     origin.partition,
			Offset:        f.offset,
			DeliveryCount: f.deliveryCount,
			LimitUnknown:  f.limitUnknown,
			Time:          time.UnixMilli(f.failedAtMs),
			Timestamp:     time.UnixMilli(f.recordMs),
		},
		source: f.sourceEntry(),
	}
	c.setState(&dead)
	return dead
}

// sourceEntry returns deadLetter.source.
func (f *failure) sourceEntry() history.Entry {
	origin := f.origin.Value()
	return history.Entry{
		Kind:      history.Replayed,
		Topic:     origin.topic,
		TopicID:   origin.topicID,
		Partition: origin.partition,
		Offset:    f.offset,
		Checksum:  f.checksum,
		Target:    origin.target,
	}
}

// isNote reports whether a record only has the form of a dead letter, and says that the record was accepted.
func (dead *deadLetter) isNote() bool { return dead.noteKind() != "" }

func (dead *deadLetter) noteKind() history.Kind {
	switch {
	case dead.payloadRank > 0 || dead.ID == "":
	case dead.Reason == letter.AcceptedLater:
		return history.Accepted
	case dead.Reason == letter.AcceptedLate:
		return history.AcceptedLate
	}
	return ""
}

// learn takes what a record of a dead-letter topic says about the state of others. It counts only in its own topic,
// whose writers cannot be trusted with other topics. The result says whether the state of earlier letters may change.
func (c *catalog) learn(dead *deadLetter) (changesOthers bool) {
	if !dead.isNote() {
		c.exclusions.addLetter(dead)
		isEvidence := c.limits.addLetter(dead, c.topicNames[dead.source.TopicID] != "")
		return c.schedule.addLetter(dead) || isEvidence
	}

	key := dead.acceptanceKey(dead.noteKind(), dead.dlqTopic)
	c.acceptedUntil[key] = max(c.acceptedUntil[key], dead.Time.UnixMilli())
	return true
}

func (dead *deadLetter) acceptanceKey(kind history.Kind, dlqTopic string) acceptanceKey {
	return acceptanceKey{
		kind:           kind,
		group:          dead.Group,
		topicPartition: topicPartition{topic: dead.source.TopicID, partition: dead.Partition},
		offset:         dead.Offset,
		dlqTopic:       dlqTopic,
	}
}

// setState sets what is known about the record of a dead letter in its group.
func (c *catalog) setState(dead *deadLetter) {
	has := func(kind history.Kind, dlqTopic string) bool {
		until, found := c.acceptedUntil[dead.acceptanceKey(kind, dlqTopic)]
		return found && dead.Time.UnixMilli() <= until
	}

	dead.accepted = has(history.Accepted, "") || has(history.Accepted, dead.dlqTopic)
	dead.acceptedLate = !dead.accepted && (has(history.AcceptedLate, "") || has(history.AcceptedLate, dead.dlqTopic))
	dead.discarded = c.isDiscarded(dead)
	dead.replayedTo, dead.replayedBy = c.replays.find(dead.source, dead.Group)
	dead.unconfirmed = c.limits.isUnconfirmed(dead)
	dead.isExcluded = c.exclusions.covers(dead)
	dead.isBeforeOldPosition = c.oldPositions.covers(dead)
	c.setRound(dead)
}
