package failover

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// minRecordedWait is the shortest wait for a broker that extends attempts.
	minRecordedWait = 200 * time.Millisecond
	// roundTripsPerAttempt is what a new client needs for its first record, with TLS, SASL and a new topic.
	roundTripsPerAttempt = 50
	maxAttempt           = 10 * time.Minute
)

// extendIfSlow returns a timeout for one response, which is longer for a slow broker.
func (h *Health) extendIfSlow(timeout time.Duration) time.Duration {
	if h.endpoint.isSlow() {
		return max(timeout, SlowResponseTimeout)
	}
	return timeout
}

// stallTimeout returns how long work on an open connection may wait. A broker of unknown speed gets twice
// Config.Timeout, which by default is the connection setup timeout of Kafka's Java client.
func (h *Health) stallTimeout() time.Duration {
	if h.endpoint.awaitsFirstResponse() {
		return 2 * h.monitor.cfg.Timeout
	}
	return h.monitor.cfg.Timeout
}

// WithTimeout limits the first round trips on a new connection. Together they get Config.Timeout, but each gets
// SlowResponseTimeout while the broker is slow.
func (h *Health) WithTimeout(ctx context.Context, roundTrips int) (context.Context, context.CancelFunc) {
	return withGrowingTimeout(ctx, h.monitor.cfg.Timeout, func() time.Duration {
		if h.IsSlow() {
			return time.Duration(roundTrips) * SlowResponseTimeout
		}
		return h.stallTimeout()
	})
}

// WithAttemptTimeout limits background work that is repeated after a timeout. The timeout grows with the latency of the
// brokers, because a new attempt would only queue the same handshakes and requests again.
func (m *Monitor) WithAttemptTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	startedAt := time.Now()
	return withGrowingTimeout(ctx, timeout, func() time.Duration {
		return min(timeout+DNSWaitSince(startedAt)+roundTripsPerAttempt*m.recentMaxLatency(), maxAttempt)
	})
}

// recordWait records that a caller has been waiting for a broker since startedAt.
func (m *Monitor) recordWait(startedAt time.Time) {
	wait := time.Since(startedAt)
	if wait < minRecordedWait {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// A similar wait renews the record, so that the record does not expire between two waits.
	if 2*wait >= m.longWait || time.Since(m.longWaitAt) > SlowResponseTimeout/2 {
		m.longWait = wait
		m.longWaitAt = time.Now()
	}
}

// recentMaxLatency estimates the longest recent wait for a handshake or a response. It is 0 while all brokers are
// prompt.
func (m *Monitor) recentMaxLatency() (latency time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.longWaitAt) <= SlowResponseTimeout {
		latency = m.longWait
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(m.health)), (*Health).IsSlow) {
		latency = max(latency, overdueAfter)
	}
	return latency
}

// withGrowingTimeout is like context.WithTimeout, but continues after minTimeout for as long as currentTimeout allows.
func withGrowingTimeout(
	parent context.Context, minTimeout time.Duration, currentTimeout func() time.Duration,
) (context.Context, context.CancelFunc) {
	startedAt := time.Now()
	inner, cancel := context.WithCancel(parent)
	ctx := &timeoutContext{Context: parent, inner: inner}

	timer := time.AfterFunc(minTimeout, func() {
		for time.Since(startedAt) < currentTimeout() {
			select {
			case <-inner.Done():
				return
			case <-time.After(HedgeDelay):
			}
		}
		ctx.timedOut.Store(inner.Err() == nil)
		cancel()
	})

	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// timeoutContext ends with context.DeadlineExceeded, although it has no fixed deadline. Its values come from the
// parent, because child contexts would otherwise find the inner context, and copy its error.
type timeoutContext struct {
	context.Context
	inner    context.Context
	timedOut atomic.Bool
}

// Done implements context.Context.
func (c *timeoutContext) Done() <-chan struct{} { return c.inner.Done() }

// Err implements context.Context.
func (c *timeoutContext) Err() error {
	err := c.inner.Err()
	if err != nil && c.timedOut.Load() {
		return context.DeadlineExceeded
	}
	return err
}
