package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Topics decides which topics of a cluster take dead letters.
type Topics interface {
	// Admit returns nil if a dead letter may be sent to a topic. It may create the topic, and waits until ctx ends at
	// most.
	Admit(ctx context.Context, topic string) error
	// Invalidate says that a topic may have been deleted or changed.
	Invalidate(topic string)
}

// ErrCompacted is in the error for a topic that takes no dead letters, because Kafka would delete some of them.
var ErrCompacted = errors.New("the topic is compacted")

// NotMadeError is an error from producing to a topic that could not be created.
type NotMadeError struct{ Err, Why error }

// Error gives both errors.
func (e *NotMadeError) Error() string {
	return fmt.Sprintf("%v, and the topic could not be made: %v", e.Err, e.Why)
}

// Unwrap returns the error from producing.
func (e *NotMadeError) Unwrap() error { return e.Err }

// IsDenied reports whether an error from Sender.Produce will last until somebody acts: the brokers deny the topic, they
// have refused to create it, or it is compacted. An outage, a timeout and a slow creation are no denial.
func IsDenied(err error) bool {
	if notMade, ok := errors.AsType[*NotMadeError](err); ok &&
		isAnyOf(notMade.Why, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.PolicyViolation,
			kerr.InvalidConfig, kerr.InvalidTopicException) {
		return true
	}
	return isAnyOf(err, ErrCompacted, kerr.TopicAuthorizationFailed, kerr.ClusterAuthorizationFailed)
}

func isAnyOf(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

func (s *Sender) admit(ctx context.Context, topic string) error {
	if s.options.Topics == nil {
		return nil
	}
	s.batched.getOrCreateClient() // Client returns it from now on, so the dead letter finds it connected
	return s.options.Topics.Admit(ctx, topic)
}

// invalidateTopicAfter handles the result of producing. A compacted topic responds with INVALID_RECORD to a record
// without a key.
func (s *Sender) invalidateTopicAfter(err error, topic string) {
	if s.options.Topics != nil && isAnyOf(err, kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.InvalidRecord) {
		s.options.Topics.Invalidate(topic)
	}
}
