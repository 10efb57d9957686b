package requestcount

import (
	"sync"
	"time"
)

// runningCount is a count that is under way. It has a lock of its own, so that the fetches of different members share
// none.
type runningCount struct {
	mu           sync.Mutex
	count        Count
	startedAt    time.Time // when the first request since the last delivery was sent
	nextReportAt time.Time
	removed      bool // the Counter has forgotten it
}

func (c *runningCount) countResponse(sentAt, respondedAt time.Time) {
	if c.startedAt.IsZero() {
		c.startedAt = sentAt
	}
	if c.count.Responses == 0 {
		c.count.From = respondedAt
	}
	if respondedAt.After(c.count.To) {
		c.count.To = respondedAt
	}
	c.count.Responses++
	c.count.MaxLatency = max(c.count.MaxLatency, respondedAt.Sub(sentAt))
}

// isReportable is false for a short time without records, which busy members have too.
func (c *runningCount) isReportable(now time.Time) bool {
	return c.count.Responses > 0 && (!c.count.isEmptyFetch() || now.Sub(c.startedAt) >= interval)
}

// takeCount returns the count, and begins the next interval.
func (c *runningCount) takeCount(now time.Time) *Count {
	count := c.count
	c.count.Responses = 0
	c.count.MaxLatency = 0
	c.nextReportAt = now.Add(interval)
	if count.isEmptyFetch() {
		c.nextReportAt = now.Add(min(now.Sub(c.startedAt), maxInterval))
	}
	return &count
}

// endEmptyFetchStreak ends a time without records. It returns what remains to be reported of it, or nil.
func (c *runningCount) endEmptyFetchStreak(now time.Time) (rest *Count) {
	if c.isReportable(now) {
		rest = c.takeCount(now)
	}
	c.count.Responses = 0
	c.count.MaxLatency = 0
	c.count.To = now
	c.startedAt = time.Time{}
	c.nextReportAt = time.Time{}
	return rest
}
