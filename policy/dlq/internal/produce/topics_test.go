package produce

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestIsDenied(t *testing.T) {
	notMade := func(why error) error { return &NotMadeError{Err: kerr.UnknownTopicOrPartition, Why: why} }
	for err, want := range map[error]bool{
		kerr.TopicAuthorizationFailed:          true,
		kerr.ClusterAuthorizationFailed:        true,
		ErrCompacted:                           true,
		notMade(kerr.TopicAuthorizationFailed): true,
		notMade(kerr.PolicyViolation):          true,
		notMade(kerr.InvalidConfig):            true,

		kerr.NotEnoughReplicas:                 false,
		kerr.UnknownTopicOrPartition:           false,
		kerr.MessageTooLarge:                   false,
		kgo.ErrRecordTimeout:                   false,
		context.DeadlineExceeded:               false,
		notMade(context.DeadlineExceeded):      false,
		notMade(kerr.RequestTimedOut):          false,
		notMade(kerr.InvalidReplicationFactor): false, // brokers may still be starting
	} {
		if got := IsDenied(fmt.Errorf("wrapped: %w", err)); got != want {
			t.Errorf("IsDenied(%v): got %v, want %v", err, got, want)
		}
	}
}
