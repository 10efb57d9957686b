package redrive

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file follows the scheduled topics, and puts their dead letters into the queues of their routes.

const (
	// pollTimeout keeps a partition without a leader from holding up the others.
	pollTimeout = 3 * time.Second
	// maxRoutes bounds what a writer of dead letters can make up. Further dead letters become overdue.
	maxRoutes = 10_000
)

type scheduledPartition struct {
	topic  *kafkaread.Topic
	number int32
	next   int64 // the first offset that is not read yet
	// isCurrent says that the latest poll has read it to its end.
	isCurrent bool
}

// letterOrigin is what decides the route of a dead letter.
type letterOrigin struct{ group, topic, principal string }

func (o *SchedulerOptions) isScheduledTopic(name string) bool {
	dlqTopic, isScheduled := dlqname.CutScheduled(name)
	return isScheduled && o.IsDLQTopic(dlqTopic)
}

func (s *scheduler) listScheduledTopics(ctx context.Context) error {
	topics, err := kadm.NewClient(s.client().Client).ListTopics(ctx)
	if err != nil {
		return fmt.Errorf("list the topics: %w", err)
	}
	s.listedAt = time.Now()
	s.run.catalog.setTopics(topics)

	isListed := map[dlqPartition]bool{}
	for name, details := range topics {
		if !s.options.isScheduledTopic(name) {
			continue
		}

		leaders := make([]int32, len(details.Partitions))
		for number := range leaders {
			leaders[number] = details.Partitions[int32(number)].Leader
		}
		topic := &kafkaread.Topic{Name: name, ID: details.ID, Leaders: leaders}

		for number := range int32(len(leaders)) {
			key := dlqPartition{topicID: details.ID, partition: number}
			isListed[key] = true
			if s.partitions[key] == nil {
				s.partitions[key] = &scheduledPartition{number: number}
			}
			s.partitions[key].topic = topic
		}
	}

	// A partition that a lagging broker has left out is read again from its start.
	for key, partition := range s.partitions {
		if !isListed[key] {
			s.forgetLetters(partition, partition.next)
			delete(s.partitions, key)
		}
	}
	return nil
}

func (s *scheduler) readNewLetters(ctx context.Context) {
	defer func() { s.polledAt = time.Now() }()
	names := map[string]bool{}
	for _, partition := range s.partitions {
		names[partition.topic.Name] = true
	}
	if len(names) == 0 { // no name would mean all topics
		return
	}

	pollCtx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	ends, err := kadm.NewClient(s.client().Client).ListCommittedOffsets(pollCtx, slices.Collect(maps.Keys(names))...)
	s.log.warnOfFailure(ctx, "some scheduled topics cannot be read", err)

	for _, partition := range s.partitions {
		end, isListed := ends.Lookup(partition.topic.Name, partition.number)
		partition.isCurrent = false
		if isListed && end.Err == nil {
			err := s.readPartition(ctx, partition, end.Offset)
			s.log.warnOfFailure(ctx, "the jobs in "+partition.topic.Name+" are not retried", err)
			partition.isCurrent = err == nil
		}
	}
}

func (s *scheduler) readPartition(ctx context.Context, partition *scheduledPartition, end int64) error {
	if end < partition.next { // the log was truncated
		s.forgetLetters(partition, partition.next)
		partition.next = 0
	}

	cursor := newReadCommittedCursor(s.client(), partition.topic, partition.number, partition.next, end)
	cursor.MaxBytes = kafkaread.DefaultMaxBytes // large fetches would take more memory than the queues
	err := cursor.Each(ctx, func(record *kgo.Record) error {
		s.addLetter(record, partition)
		return nil
	})
	partition.next = cursor.Next
	return err
}

func (s *scheduler) addLetter(record *kgo.Record, partition *scheduledPartition) {
	c := s.run.catalog
	dead := c.parseDeadLetter(record, "")
	switch {
	case dead == nil || dead.ID == "" || dead.Version > letter.Version:
		return
	case dead.isNote():
		c.learn(dead)
		return
	}

	c.limits.addLetter(dead, c.topicNames[dead.source.TopicID] != "")
	// The turn of a discarded dead letter ends the intent that a killed scheduler has left for it.
	isSettled := dead.isClosed() && !s.run.history.isBeingReplayed(&dead.source)
	if isSettled || dead.ownRound() == (round{}) {
		return
	}

	if route := s.findActiveRoute(dead); route != nil {
		route.queueOf(partition).add(record.Offset, dead.Due)
	}
}

// findActiveRoute returns nil unless the configuration routes the dead letter's group and topic to where it is. So its
// writer can reach only the targets of the scheduled topics that it may write.
func (s *scheduler) findActiveRoute(dead *deadLetter) *activeRoute {
	origin := letterOrigin{group: dead.Group, topic: dead.Topic, principal: dead.Principal}
	found, isKnown := s.foundRoutes[origin]
	if !isKnown {
		if route, hasRetry := s.options.FindRoute(dead.Group, dead.Topic, dead.Principal); hasRetry {
			found = &route
		}
		if len(s.foundRoutes) >= maxRoutes {
			clear(s.foundRoutes)
		}
		s.foundRoutes[origin] = found
	}

	if found == nil || found.DLQTopic != dead.dlqTopic || dead.source.Topic != dead.Topic {
		if s.log.limiter.AllowCase("not routed", dead.dlqTopic, time.Hour) {
			s.log.Warn().Str("topic", dead.dlqTopic).Msgf("this scheduler does not retry the jobs of %s in %s, because its "+
				"configuration does not schedule them in %s (another scheduler may)", english.Named("group", dead.Group), english.Named("topic", dead.Topic),
				dlqname.Scheduled(dead.dlqTopic))
		}
		return nil
	}

	id := found.id()
	if s.routes[id] == nil && len(s.routes) < maxRoutes {
		s.routes[id] = &activeRoute{Route: *found, queues: map[*scheduledPartition]*dueQueue{}, usedAt: time.Now()}
	}
	return s.routes[id]
}

// forgetLetters drops the dead letters of a partition before an offset.
func (s *scheduler) forgetLetters(partition *scheduledPartition, end int64) {
	for _, route := range s.routes {
		if queue := route.queues[partition]; queue != nil {
			queue.dropBefore(end)
		}
	}
}
