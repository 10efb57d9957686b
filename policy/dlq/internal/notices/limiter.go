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
	notify        func(string)
	now           func() time.Time
	mu            sync.Mutex
	nextAllowedAt *lru.Cache[string, time.Time]
}

// NewLimiter returns a Limiter that passes notices to notify.
func NewLimiter(notify func(string), now func() time.Time) *Limiter {
	n := &Limiter{notify: notify, now: now}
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

// Notify gives a notice, unless it was given within the interval.
func (l *Limiter) Notify(text string, interval time.Duration) {
	if l.Allow(text, interval) {
		l.notify(text)
	}
}
