package redrive

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// While a round runs, all dead letters of its job are closed, and the next one is not written yet. This file ends the
// retries of such a job: it discards the round's copy, which covers the dead letter that the copy may still get.

const (
	// minRoundTime is how long a round counts as running although its group has passed the copy, since the dead letter
	// can come later than that.
	minRoundTime = 5 * time.Minute
	// assumedRoundTime is how long a round counts as running if the brokers do not say where its group is.
	assumedRoundTime = time.Hour
	// A discard waits for a scheduler that is sending a round, because only the result says where the copy is.
	maxSendingWait, sendingPause = 10 * time.Second, 250 * time.Millisecond
)

// sentRound is a round that a scheduler has sent.
type sentRound struct {
	cause  *failure // what the round was sent for
	sentAt time.Time
	copied *failure // that the copy's dead letter would have; nil if the history does not say where the copy is
}

// sentRounds is the part of a discarder that concerns them.
type sentRounds struct {
	copies   copyIndex
	lettered map[discardHash]bool // the records that had a dead letter when the discard began
	selected []sentRound
	ended    map[discardHash]bool // the copies that this run has discarded (true), or has found discarded (false)
}

func newSentRounds() sentRounds {
	return sentRounds{copies: copyIndex{}, lettered: map[discardHash]bool{}, ended: map[discardHash]bool{}}
}

func (d *discarder) addHistoryEntry(entry *history.Entry) {
	d.catalog.addHistoryEntry(entry)
	mayBeRound := entry.Round.DLQTopic != "" || d.catalog.hasScheduledTopic(d.Topic)
	if mayBeRound && d.catalog.keeps(entry) {
		d.rounds.copies.addHistoryEntry(entry)
	}
}

func (s *sentRounds) addLetter(dead *deadLetter) {
	if len(s.copies) > 0 && !dead.isNote() {
		s.lettered[hashDiscard(&dead.source, dead.Group)] = true
	}
}

func (f *failure) discardHash() discardHash {
	origin := f.origin.Value()
	return hashDiscard(&history.Entry{Topic: origin.topic, Partition: origin.partition, Offset: f.offset}, origin.group)
}

// findSentRound looks for the round of a failure in the history, as far as that was read.
func (d *discarder) findSentRound(cause *failure) (round sentRound, isSent bool) {
	dead := d.catalog.judge(*cause)
	target, sentAt := d.catalog.replays.findRound(dead.source, dead.Group)
	if target == "" {
		return sentRound{}, false
	}

	round = sentRound{cause: cause, sentAt: sentAt}
	if places := d.rounds.copies.find(&dead.source, []string{target}); len(places) > 0 {
		copied := deadLetter{Group: dead.Group, Time: d.now, dlqTopic: dead.dlqTopic}
		copied.source = history.Entry{
			Topic:     target,
			TopicID:   d.catalog.topicIDs[target],
			Partition: places[0].Partition,
			Offset:    places[0].Offset,
			Checksum:  dead.source.Checksum,
		}
		round.copied = new(copied.failure())
	}
	return round, true
}

// selectsScheduled applies the filter's state to a job whose round is running, which counts as scheduled.
func (d *discarder) selectsScheduled(dead *deadLetter) bool {
	return d.onState.matchesDeadLetter(&deadLetter{round: round{dueMs: 1}, isExcluded: dead.isExcluded}, d.now)
}

// selectIfLatestRound reports whether a dead letter is left to endRunningRounds.
func (d *discarder) selectIfLatestRound(cause *failure, dead *deadLetter) bool {
	if !slices.Contains(dead.replayedBy, SchedulerUser) || !d.selectsScheduled(dead) {
		return false
	}

	sent, isSent := d.findSentRound(cause)
	if !isSent || (sent.copied != nil && d.rounds.lettered[sent.copied.discardHash()]) {
		return false
	}
	d.rounds.selected = append(d.rounds.selected, sent)
	return true
}

// endRunningRounds leaves the rounds that have finished. alreadyRead has the dead letters that the discard began with.
func (d *discarder) endRunningRounds(ctx context.Context, alreadyRead partitionSpans) error {
	if len(d.rounds.selected) == 0 {
		return nil
	}

	// In this order, a round that fails meanwhile is not taken for one that has succeeded.
	positions := d.readGroupPositions(ctx)
	hasJustFailed, err := d.readNewFailures(ctx, alreadyRead)
	if err != nil {
		return err
	}

	for _, round := range d.rounds.selected {
		switch {
		case round.copied == nil && time.Since(round.sentAt) < assumedRoundTime:
			d.result.UnendedRounds++
		case round.copied == nil:
			d.countSkipped(new(d.catalog.judge(*round.cause)))
		case hasJustFailed[round.copied.discardHash()], d.mayBeRunning(round, positions):
			d.endRound(round)
		default:
			d.countSkipped(new(d.catalog.judge(*round.cause)))
		}
	}
	return nil
}

func (d *discarder) mayBeRunning(round sentRound, positions map[groupPartition]groups.Position) bool {
	copied := d.catalog.judge(*round.copied)
	if len(copied.replayedTo) > 0 || copied.accepted { // its dead letter is deleted
		return false
	}

	position, isKnown := positions[groupPartition{group: copied.Group, topic: copied.Topic, partition: copied.Partition}]
	if !isKnown {
		return time.Since(round.sentAt) < assumedRoundTime
	}
	return !position.HasPassed(copied.Offset) || time.Since(round.sentAt) < minRoundTime
}

// readGroupPositions leaves out what the brokers do not tell.
func (d *discarder) readGroupPositions(ctx context.Context) map[groupPartition]groups.Position {
	targets := map[groupTopic]bool{}
	for _, round := range d.rounds.selected {
		if round.copied != nil {
			origin := round.copied.origin.Value()
			targets[groupTopic{group: origin.group, topic: origin.topic}] = true
		}
	}

	positions := map[groupPartition]groups.Position{}
	for target := range targets {
		told, _ := d.catalog.readPositions(ctx, d.client, target)
		for partition, position := range told {
			if position.StartOffset >= 0 {
				positions[groupPartition{group: target.group, topic: target.topic, partition: int32(partition)}] = position
			}
		}
	}
	return positions
}

func (d *discarder) readNewFailures(ctx context.Context, alreadyRead partitionSpans) (map[discardHash]bool, error) {
	spans, err := d.catalog.listLetterSpans(ctx, d.client, d.Topic)
	if err != nil {
		return nil, err
	}
	for at, s := range spans {
		if earlier := alreadyRead[at]; earlier != nil {
			s.next = min(max(s.next, earlier.end), s.end)
		}
	}

	hasFailed := map[discardHash]bool{}
	return hasFailed, spans.forEachRemainingRecord(ctx, d.client, func(record *kgo.Record) error {
		if dead := d.catalog.parseDeadLetter(record, ""); dead != nil && !dead.isNote() {
			hasFailed[hashDiscard(&dead.source, dead.Group)] = true
		}
		return nil
	}, nil)
}

// endRound queues the discard of a round's copy.
func (d *discarder) endRound(round sentRound) {
	copied := d.catalog.judge(*round.copied)
	if _, isWatched := d.rounds.ended[round.copied.discardHash()]; !isWatched {
		d.watched = append(d.watched, round.copied)
		d.rounds.ended[round.copied.discardHash()] = !copied.discarded
	}
	if copied.discarded {
		d.result.Duplicates++
		return
	}

	entry := d.newDiscardEntry(&copied)
	entry.Round = copied.roundOrigin() // so that a scheduler trims it
	d.catalog.addDiscard(&entry)
	d.pendingCopies = append(d.pendingCopies, entry)

	if !d.rounds.ended[round.cause.discardHash()] { // else the job is counted by its round before
		d.pendingRounds = append(d.pendingRounds, round.describe())
	}
}

func (r sentRound) describe() Replay {
	origin := r.copied.origin.Value()
	return Replay{
		Topic:        origin.topic,
		TopicID:      origin.topicID,
		Partition:    origin.partition,
		Offset:       r.copied.offset,
		Time:         r.sentAt,
		DiscardedFor: origin.group,
	}
}

func (d *discarder) writeCopyDiscards(ctx context.Context) error {
	if err := d.writeEntries(ctx, d.pendingCopies); err != nil {
		return err
	}

	if d.RunningRound != nil {
		for _, round := range d.pendingRounds {
			d.RunningRound(round)
		}
	}
	d.result.RunningRounds += int64(len(d.pendingRounds))
	d.pendingCopies = nil
	d.pendingRounds = nil
	return nil
}

// followLateRounds writes the discards of copies, and ends the rounds that a scheduler has announced before a discard
// was in the history. It leaves the history read up to the discards.
func (d *discarder) followLateRounds(ctx context.Context) error {
	deadline := time.Now().Add(maxSendingWait)
	for {
		if err := d.writeCopyDiscards(ctx); err != nil || d.DryRun || len(d.watched) == 0 {
			return err
		}
		if err := d.history.readToEnd(ctx, true, d.addHistoryEntry); err != nil {
			return err
		}

		watched := d.watched
		d.watched = nil
		isWaiting := false
		for _, cause := range watched {
			switch round, isSent := d.findSentRound(cause); {
			case isSent && round.copied != nil:
				d.endRound(round)
			case !isSent && !d.isRoundBeingSent(cause):
			case !isSent && time.Now().Before(deadline):
				d.watched = append(d.watched, cause)
				isWaiting = true
			default:
				d.result.UnendedRounds++
			}
		}

		if isWaiting {
			if err := contexts.Sleep(ctx, sendingPause); err != nil {
				return err
			}
		}
	}
}

func (d *discarder) isRoundBeingSent(cause *failure) bool {
	dead := d.catalog.judge(*cause)
	return slices.ContainsFunc(d.history.findClaims(&dead.source), func(claim *history.Claim) bool {
		return claim.Entry.User == SchedulerUser && claim.Entry.ForGroups.Covers(dead.Group)
	})
}
