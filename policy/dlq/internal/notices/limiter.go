// Package notices has the short texts for errors that operators and the audit log get, and limits how often a notice is repeated. See [Cause] and [Limiter].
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
	notify func(string)
	now    func() time.Time
	mu     sync.Mutex
	next   *lru.Cache[string, time.Time]
}

// NewLimiter returns a Limiter that passes notices to notify.
func NewLimiter(notify func(string), now func() time.Time) *Limiter {
	n := &Limiter{notify: notify, now: now}
	n.next, _ = lru.New[string, time.Time](maxSubjects) // fails only for sizes below 1
	return n
}

// Due returns true for a subject at most once in each interval.
func (n *Limiter) Due(subject string, interval time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.now()
	if next, ok := n.next.Get(subject); ok && now.Before(next) {
		return false
	}
	n.next.Add(subject, now.Add(interval))
	return true
}

// Say gives a notice, unless it was given within the interval.
func (n *Limiter) Say(text string, interval time.Duration) {
	if n.Due(text, interval) {
		n.notify(text)
	}
}
