package pace

import (
	"slices"
	"time"
)

// A broker whose quota is used up acquires records, and then responds without them. They wait for their lock, and have
// lost a delivery. A capped fetch meets the quota early, because each carries a whole batch of the producer.

const (
	// quotaWindow is the time over which brokers measure by default. The throttle time that they state is far too
	// short.
	quotaWindow = 11 * time.Second
	// quotaShare is the part of the rate that has met the quota which the member gets afterwards.
	quotaShare = 0.75
	// budgetLifetime ends a budget that is far too low, as it is if other clients have used up a shared quota. One that
	// was right then costs the records of one more fetch a delivery.
	budgetLifetime = 10 * time.Minute
)

// brokerStats is what a member has had from one broker.
type brokerStats struct {
	lastFullAt     time.Time // zero unless its latest response has filled the cap
	fullSince      time.Time // the first of the full responses in a row
	nextFetchAt    time.Time // until then, a fetch takes nothing
	bytesPerSecond float64   // the member's budget; 0: no quota is known
	budgetSetAt    time.Time
	recent         []secondBucket // covers the last quotaWindow, oldest first

	shortResponses int // since any broker has last filled the cap
}

type secondBucket struct {
	start time.Time
	bytes int
}

func (b *brokerStats) dropSamplesBefore(at time.Time) {
	b.recent = slices.DeleteFunc(b.recent, func(s secondBucket) bool { return s.start.Before(at) })
}

func (b *brokerStats) recordDeliveredBytes(bytes int, now time.Time) {
	b.dropSamplesBefore(now.Add(-quotaWindow))
	if len(b.recent) == 0 || now.Sub(b.recent[len(b.recent)-1].start) >= time.Second {
		b.recent = append(b.recent, secondBucket{start: now})
	}
	b.recent[len(b.recent)-1].bytes += bytes
	if b.bytesPerSecond > 0 && now.Sub(b.budgetSetAt) < budgetLifetime {
		seconds := min(float64(bytes)/b.bytesPerSecond, quotaWindow.Seconds())
		b.nextFetchAt = now.Add(time.Duration(seconds * float64(time.Second)))
	}
}

func (b *brokerStats) backOffAfterThrottle(now time.Time) {
	b.dropSamplesBefore(now.Add(-quotaWindow))
	b.nextFetchAt = now.Add(quotaWindow)
	bytes := 0
	for _, s := range b.recent {
		bytes += s.bytes
	}
	if bytes > 0 {
		b.bytesPerSecond = quotaShare * float64(bytes) / quotaWindow.Seconds()
		b.budgetSetAt = now
	}
}
