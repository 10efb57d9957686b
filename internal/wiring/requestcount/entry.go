package requestcount

import (
	"sync"
	"time"
)

// entry is a count that is under way. It has a lock of its own, so that the fetches of different members share none.
type entry struct {
	mu           sync.Mutex
	count        Count
	startedAt    time.Time // when the first request since the last delivery was sent
	nextReportAt time.Time
	removed      bool // the Counter has forgotten it
}

func (e *entry) countResponse(sentAt, respondedAt time.Time) {
	if e.startedAt.IsZero() {
		e.startedAt = sentAt
	}
	if e.count.Responses == 0 {
		e.count.From = respondedAt
	}
	if respondedAt.After(e.count.To) {
		e.count.To = respondedAt
	}
	e.count.Responses++
	e.count.MaxLatency = max(e.count.MaxLatency, respondedAt.Sub(sentAt))
}

// isReportable is false for a short time without records, which busy members have too.
func (e *entry) isReportable(now time.Time) bool {
	return e.count.Responses > 0 && (!e.count.isEmptyFetch() || now.Sub(e.startedAt) >= interval)
}

// takeCount returns the count, and begins the next interval.
func (e *entry) takeCount(now time.Time) *Count {
	count := e.count
	e.count.Responses = 0
	e.count.MaxLatency = 0
	e.nextReportAt = now.Add(interval)
	if count.isEmptyFetch() {
		e.nextReportAt = now.Add(min(now.Sub(e.startedAt), maxInterval))
	}
	return &count
}

// endEmptyPeriod ends a time without records. It returns what remains to be reported of it, or nil.
func (e *entry) endEmptyPeriod(now time.Time) (rest *Count) {
	if e.isReportable(now) {
		rest = e.takeCount(now)
	}
	e.count.Responses = 0
	e.count.MaxLatency = 0
	e.count.To = now
	e.startedAt = time.Time{}
	e.nextReportAt = time.Time{}
	return rest
}
