package kafkaclient

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// resolverKey leads from a client to its resolver. The client's context is the only place where the library keeps a value.
type resolverKey struct{}

// WithAttemptTimeout limits background work of a client that is repeated after a timeout. The timeout grows while the
// client's brokers are slow. It is fixed for a client without WithBackoff, because a user is waiting for that client.
func WithAttemptTimeout(ctx context.Context, client *kgo.Client, timeout time.Duration) (context.Context, context.CancelFunc) {
	r, ok := client.Context().Value(resolverKey{}).(*resolver)
	if !ok || r.reconnects == nil {
		return context.WithTimeout(ctx, timeout)
	}
	return r.monitor.WithAttemptTimeout(ctx, timeout)
}

// WithIdleVerification returns a cluster for producers that keep idle connections. See failover.Health.VerifyAfterIdle.
func WithIdleVerification(c Cluster) Cluster {
	c.verifiesIdle = true
	return c
}
