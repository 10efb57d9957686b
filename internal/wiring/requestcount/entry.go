package requestcount

import (
	"sync"
	"time"
)

// entry is a count that is under way. It has a lock of its own, so that the fetches of different members share none.
type entry struct {
	mu      sync.Mutex
	count   Count
	began   time.Time // when the first request since the last delivery was sent
	due     time.Time
	removed bool // the Counter has forgotten it
}

func (e *entry) add(sent, answered time.Time) {
	if e.began.IsZero() {
		e.began = sent
	}
	if e.count.Answers == 0 {
		e.count.From = answered
	}
	if answered.After(e.count.To) {
		e.count.To = answered
	}
	e.count.Answers++
	e.count.Longest = max(e.count.Longest, answered.Sub(sent))
}

// reportable is false for a short time without records, which busy members have too.
func (e *entry) reportable(now time.Time) bool {
	return e.count.Answers > 0 && (!e.count.isEmptyFetch() || now.Sub(e.began) >= interval)
}

// take returns the count, and begins the next interval.
func (e *entry) take(now time.Time) *Count {
	count := e.count
	e.count.Answers = 0
	e.count.Longest = 0
	e.due = now.Add(interval)
	if count.isEmptyFetch() {
		e.due = now.Add(min(now.Sub(e.began), longestInterval))
	}
	return &count
}

// delivered ends a time without records. It returns what remains to be reported of it, or nil.
func (e *entry) delivered(now time.Time) (rest *Count) {
	if e.reportable(now) {
		rest = e.take(now)
	}
	e.count.Answers = 0
	e.count.Longest = 0
	e.count.To = now
	e.began = time.Time{}
	e.due = time.Time{}
	return rest
}
