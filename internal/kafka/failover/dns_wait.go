package failover

import (
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
)

// maxRecordedWaits is more than one timeout can span.
const maxRecordedWaits = 256

type period struct{ from, until time.Time }

// WithTimeout is like context.WithTimeout, but does not count the time that DNSWaitSince returns.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	startedAt := time.Now()
	return withGrowingTimeout(ctx, timeout, func() time.Duration { return timeout + DNSWaitSince(startedAt) })
}

// DNSWaitSince returns for how long dials have waited for slow lookups since t. It covers the whole process, because a
// Kafka client also dials on goroutines of its own. Failed lookups do not count, so retries still end.
func DNSWaitSince(t time.Time) time.Duration { return hostNames.waitedSince(t) }

func (c *nameCache) waitedSince(t time.Time) (total time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	waits := slices.Clone(c.waits)
	for _, l := range c.pending {
		waits = addWait(waits, l)
	}
	for _, wait := range waits {
		total += max(times.Earlier(wait.until, time.Now()).Sub(times.Later(wait.from, t)), 0)
	}
	return min(total, lookupTimeout)
}

// addWait adds the time from the start of a lookup until now to ordered periods that do not overlap.
func addWait(waits []period, l *lookup) []period {
	if !l.blocksDial || time.Since(l.startedAt) < HedgeDelay {
		return waits
	}

	added := period{from: l.startedAt, until: time.Now()}
	for len(waits) > 0 && !waits[len(waits)-1].until.Before(added.from) {
		added.from = times.Earlier(added.from, waits[len(waits)-1].from)
		waits = waits[:len(waits)-1]
	}
	waits = append(waits, added)
	return waits[max(len(waits)-maxRecordedWaits, 0):]
}
