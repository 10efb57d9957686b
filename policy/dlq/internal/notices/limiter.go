// Package notices has the short texts for errors that operators and the audit log get, and limits how often a notice is
// repeated. See [Cause] and [Limiter].
package notices

import (
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// maxSubjects limits the subjects that a Limiter remembers.
const maxSubjects = 4096

// Limiter limits notices about conditions that every request can meet again.
type Limiter struct {
	now           func() time.Time
	mu            sync.Mutex
	nextAllowedAt *lru.Cache[string, time.Time]
}

// NewLimiter returns a Limiter with a clock.
func NewLimiter(now func() time.Time) *Limiter {
	n := &Limiter{now: now}
	n.nextAllowedAt, _ = lru.New[string, time.Time](maxSubjects) // fails only for sizes below 1
	return n
}

// Allow returns true for a subject at most once in each interval.
func (l *Limiter) Allow(subject string, interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	if next, ok := l.nextAllowedAt.Get(subject); ok && now.Before(next) {
		return false
	}
	l.nextAllowedAt.Add(subject, now.Add(interval))
	return true
}

// Send logs an event, unless its message was logged with the same text fields within the interval.
func (l *Limiter) Send(event Event, interval time.Duration, message string) {
	if l.Allow(event.subject+message, interval) {
		event.Msg(message)
	}
}
