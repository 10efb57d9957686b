package kafkaclient

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

// WithAttemptTimeout limits background work of a client that is repeated after a timeout. The timeout grows while the
// client's brokers are slow. For a client without WithBackoff, only slow DNS extends it, because a user is waiting.
func WithAttemptTimeout(
	ctx context.Context,
	client *kgo.Client,
	timeout time.Duration,
) (context.Context, context.CancelFunc) {
	if limiter := reconnectLimiterOf(client); limiter != nil {
		return limiter.monitor.WithAttemptTimeout(ctx, timeout)
	}
	return failover.WithTimeout(ctx, timeout)
}

// reconnectLimiterOf returns nil for a client without WithBackoff.
func reconnectLimiterOf(client *kgo.Client) *reconnectLimiter {
	hooks, _ := client.OptValue(kgo.WithHooks).([]kgo.Hook)
	for _, hook := range hooks {
		if r, ok := hook.(*reconnectLimiter); ok {
			return r
		}
	}
	return nil
}

// WithIdleVerification returns a cluster for clients that keep idle connections. See failover.Health.VerifyAfterIdle.
func WithIdleVerification(c Cluster, timeout time.Duration) Cluster {
	c.verifyTimeout = timeout
	return c
}
