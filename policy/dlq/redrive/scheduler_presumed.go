package redrive

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// A proxy that was killed only presumes that a last attempt has failed. That attempt may be still to come, or may have
// gone through another proxy. So its round waits until the group is done with the record, and the other proxy has had
// time to say how.

const (
	// otherProxyWait is how long after the end of an attempt a proxy has written its note or its dead letter.
	otherProxyWait = 10 * time.Second
	// maxSettled is more than a killed proxy can have saved.
	maxSettled = 200_000

	noRetryFailedElsewhere = "its last attempt has ended in a way that gets no round"
)

func isPresumed(dead *deadLetter) bool {
	return dead.Cause == letter.CauseEndNotLogged && !dead.isClosed()
}

// postponeUnsettled returns to their queues the presumed failures whose outcome is not clear yet, and returns the rest.
func (s *scheduler) postponeUnsettled(ctx context.Context, batch []dueLetter) (rest []dueLetter, err error) {
	positions := map[groupTopic][]groups.Position{}
	for _, due := range batch {
		at := groupTopic{group: due.dead.Group, topic: due.dead.Topic}
		if isPresumed(due.dead) && positions[at] == nil && s.run.catalog.topicIDs[at.topic] != "" {
			if positions[at], err = s.run.catalog.readPositions(ctx, s.client(), at); err != nil {
				return batch, fmt.Errorf("read the start offsets of the group: %w", err)
			}
		}
	}

	for _, due := range batch {
		if isPresumed(due.dead) && !s.hasSettled(due.dead, positions[groupTopic{group: due.dead.Group, topic: due.dead.Topic}]) {
			due.queue.add(due.offset, time.Now().Add(otherProxyWait))
		} else {
			rest = append(rest, due)
		}
	}
	return rest, nil
}

func (c *catalog) readPositions(ctx context.Context, client *kafkaread.Client, at groupTopic) ([]groups.Position, error) {
	return groups.ReadPositions(ctx, client, at.group, at.topic, int(c.partitionCounts[at.topic]))
}

func (s *scheduler) hasSettled(dead *deadLetter, positions []groups.Position) bool {
	if 0 <= dead.Partition && int(dead.Partition) < len(positions) {
		position := positions[dead.Partition]
		mayNeverTell := position.Lag < 0 && time.Since(dead.Due) > maxOverdue/2 // as Kafka 4.1, about an idle group
		if !position.HasPassed(dead.Offset) && !mayNeverTell {
			return false
		}
	}

	settledAt, isKnown := s.settledAt.Get(dead.roundHash())
	if !isKnown {
		s.settledAt.Add(dead.roundHash(), time.Now())
	}
	return isKnown && time.Since(settledAt) >= otherProxyWait
}

// refuseFailedElsewhere returns the batch without the presumed failures whose record has an ordinary dead letter, as
// after a Reject.
func (s *scheduler) refuseFailedElsewhere(ctx context.Context, route *activeRoute, batch []dueLetter) ([]dueLetter, error) {
	c := s.run.catalog
	hasFailed := map[uint64]bool{} // by roundHash
	var since time.Time
	for _, due := range batch {
		if c.schedule.refusals[due.dead.roundHash()] == noRetryFailedElsewhere {
			hasFailed[due.dead.roundHash()] = true
		} else if isPresumed(due.dead) { // a dead letter can have the timestamp of its record
			hasFailed[due.dead.roundHash()] = false
			since = earlier(since, earlier(due.dead.Time, due.dead.record.Timestamp))
		}
	}

	markFailed := func(record *kgo.Record) error {
		if dead := c.parseDeadLetter(record, ""); dead != nil && isObservedFailure(dead) {
			if _, isWanted := hasFailed[dead.roundHash()]; isWanted {
				hasFailed[dead.roundHash()] = true
			}
		}
		return nil
	}
	if !since.IsZero() && c.topicIDs[route.DLQTopic] != "" {
		spans, err := listSpansSince(ctx, s.client(), route.DLQTopic, since.Add(-time.Minute))
		if err == nil {
			err = spans.forEachRemainingRecord(ctx, s.client(), markFailed, nil)
		}
		if err != nil && !isMissingOrDenied(err) { // one more round is better than none
			return nil, err
		}
	}

	return slices.DeleteFunc(slices.Clone(batch), func(due dueLetter) bool {
		if hasFailed[due.dead.roundHash()] {
			s.refusals[due.dead.ID] = noRetryFailedElsewhere
		}
		return hasFailed[due.dead.roundHash()]
	}), nil
}

func isObservedFailure(dead *deadLetter) bool {
	return !dead.isFromOtherWriter && !dead.LimitUnknown && !dead.isNote() && dead.Cause != letter.CauseEndNotLogged
}
