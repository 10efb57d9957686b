package kafkaclient

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// WithAttemptTimeout limits background work of a client that is repeated after a timeout. The timeout grows while the
// client's brokers are slow. It is fixed for a client without WithBackoff, because a user is waiting for that client.
func WithAttemptTimeout(
	ctx context.Context,
	client *kgo.Client,
	timeout time.Duration,
) (context.Context, context.CancelFunc) {
	hooks, _ := client.OptValue(kgo.WithHooks).([]kgo.Hook)
	for _, hook := range hooks {
		if r, ok := hook.(*reconnectLimiter); ok {
			return r.monitor.WithAttemptTimeout(ctx, timeout)
		}
	}
	return context.WithTimeout(ctx, timeout)
}

// WithIdleVerification returns a cluster for clients that keep idle connections. See failover.Health.VerifyAfterIdle.
func WithIdleVerification(c Cluster, timeout time.Duration) Cluster {
	c.verifyTimeout = timeout
	return c
}
