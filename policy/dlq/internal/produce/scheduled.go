package produce

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Only this file knows that a dead letter with a due time goes to a scheduled topic. The spool and the holds see its
// dead-letter topic, which takes it if the scheduled topic does not. So retries stop no group.

// produceScheduled follows the admission of the dead-letter topic.
func (s *Sender) produceScheduled(ctx context.Context, deadLetter *letter.Record, done func(stripped bool, err error)) {
	scheduled := deadLetter.InScheduledTopic()
	err := s.admit(ctx, scheduled.Topic)
	switch {
	case isLastingAdmissionError(err), err == nil && s.isOnlyScheduledOffline(ctx, deadLetter):
		s.produceUnscheduled(ctx, deadLetter, done)
		return
	case err != nil:
		done(false, err)
		return
	}

	s.produceAdmitted(ctx, scheduled, false, func(_ bool, err error) {
		if IsDenied(err) || Refused(err) {
			s.produceUnscheduled(ctx, deadLetter, done)
			return
		}
		s.outages.noteResult(deadLetter.Topic, err)
		done(false, err)
	})
}

// produceUnscheduled leaves the due time to a dead letter that was not written, for its next attempt.
func (s *Sender) produceUnscheduled(ctx context.Context, deadLetter *letter.Record, done func(stripped bool, err error)) {
	ordinary := *deadLetter
	ordinary.Unschedule(letter.NoRetryUnwritable)
	s.produceAdmitted(ctx, &ordinary, s.options.Strip, func(stripped bool, err error) {
		if err == nil || stripped {
			*deadLetter = ordinary
		}
		done(stripped, err)
	})
}

func isLastingAdmissionError(err error) bool {
	if notMade, ok := errors.AsType[*NotMadeError](err); ok {
		code, hasCode := errors.AsType[*kerr.Error](notMade.Why)
		return IsDenied(err) || (hasCode && !code.Retriable)
	}
	return IsDenied(err) || isAnyOf(err, kerr.UnknownTopicOrPartition, kerr.InvalidTopicException)
}

const (
	// maxScheduledOutage outlasts the election after a broker's death, and is shorter than a pod's spool bridges.
	maxScheduledOutage = 15 * time.Second
	leadersMaxAge      = time.Second
)

// scheduledOutages has the scheduled topics whose latest write has failed, by their dead-letter topic.
type scheduledOutages struct {
	mu      sync.Mutex
	byTopic map[string]*scheduledOutage
}

type scheduledOutage struct {
	since, checkedAt time.Time
	isAlone          bool // the dead-letter topic has all its leaders, and the scheduled topic has not
}

func (o *scheduledOutages) noteResult(dlqTopic string, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	switch {
	case err == nil:
		delete(o.byTopic, dlqTopic)
	case o.byTopic == nil:
		o.byTopic = map[string]*scheduledOutage{dlqTopic: {since: time.Now()}}
	case o.byTopic[dlqTopic] == nil && len(o.byTopic) < maxTrackedTopics:
		o.byTopic[dlqTopic] = &scheduledOutage{since: time.Now()}
	}
}

// isOnlyScheduledOffline needs that evidence, because an outage of the whole cluster must cost no job its rounds.
func (s *Sender) isOnlyScheduledOffline(ctx context.Context, deadLetter *letter.Record) bool {
	s.outages.mu.Lock()
	outage := s.outages.byTopic[deadLetter.Topic]
	var known scheduledOutage
	if outage != nil {
		known = *outage
	}
	s.outages.mu.Unlock()

	if outage == nil || time.Since(known.since) < maxScheduledOutage {
		return false
	}
	if time.Since(known.checkedAt) < leadersMaxAge {
		return known.isAlone
	}

	isScheduledOffline, scheduledErr := s.lacksLeader(ctx, dlqname.Scheduled(deadLetter.Topic))
	isOffline, err := s.lacksLeader(ctx, deadLetter.Topic)

	s.outages.mu.Lock()
	defer s.outages.mu.Unlock()
	outage.checkedAt = time.Now()
	outage.isAlone = scheduledErr == nil && err == nil && isScheduledOffline && !isOffline
	return outage.isAlone
}

func (s *Sender) lacksLeader(ctx context.Context, name string) (bool, error) {
	topic, err := kafkaclient.Topic(ctx, s.Client(), name)
	if err != nil {
		return false, err
	}
	for _, partition := range topic.Partitions {
		if partition.Leader < 0 {
			return true, nil
		}
	}
	return false, nil
}
