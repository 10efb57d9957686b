// Package notices has the short texts for errors that operators and the audit log get, and limits how often a notice is
// repeated. See [Cause] and [Limiter].
package notices

import (
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// maxSubjects limits the subjects that a Limiter remembers.
const maxSubjects = 4096

// maxCases limits the notices about one subject in an interval, because an outage can affect every group and topic.
const maxCases = 20

// Limiter limits notices about conditions that every request can meet again.
type Limiter struct {
	now       func() time.Time
	mu        sync.Mutex
	bySubject *lru.Cache[string, allowedCases]
}

// allowedCases has the cases of a subject that have had their notice in the present interval.
type allowedCases struct {
	names []string
	until time.Time
}

// NewLimiter returns a Limiter with a clock.
func NewLimiter(now func() time.Time) *Limiter {
	n := &Limiter{now: now}
	n.bySubject, _ = lru.New[string, allowedCases](maxSubjects) // fails only for sizes below 1
	return n
}

// Allow returns true for a subject at most once in each interval.
func (l *Limiter) Allow(subject string, interval time.Duration) bool {
	return l.AllowCase(subject, "", interval)
}

// AllowCase is like Allow for each of the first cases of a subject, such as the groups that an outage affects.
func (l *Limiter) AllowCase(subject, name string, interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	allowed, _ := l.bySubject.Get(subject)
	if now := l.now(); !now.Before(allowed.until) {
		allowed = allowedCases{until: now.Add(interval)}
	}
	if len(allowed.names) == maxCases || slices.Contains(allowed.names, name) {
		return false
	}

	allowed.names = append(allowed.names, name)
	l.bySubject.Add(subject, allowed)
	return true
}

// Send logs an event if AllowCase agrees. The message is the subject, and the text fields name the case.
func (l *Limiter) Send(event Event, interval time.Duration, message string) {
	if l.AllowCase(message, event.caseName, interval) {
		event.Msg(message)
	}
}
