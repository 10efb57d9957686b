package dlq

import (
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// maxSubjects limits the subjects that a Limiter remembers.
const maxSubjects = 4096

// notifier limits notices about conditions that every request can meet again.
type notifier struct {
	notify func(string)
	now    func() time.Time
	mu     sync.Mutex
	next   *lru.Cache[string, time.Time]
}

// newNotifier returns a Limiter that passes notices to notify.
func newNotifier(notify func(string), now func() time.Time) *notifier {
	n := &notifier{notify: notify, now: now}
	n.next, _ = lru.New[string, time.Time](maxSubjects) // fails only for sizes below 1
	return n
}

// due returns true for a subject at most once in each interval.
func (n *notifier) due(subject string, interval time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.now()
	if next, ok := n.next.Get(subject); ok && now.Before(next) {
		return false
	}
	n.next.Add(subject, now.Add(interval))
	return true
}

// say gives a notice, unless it was given within the interval.
func (n *notifier) say(text string, interval time.Duration) {
	if n.due(text, interval) {
		n.notify(text)
	}
}
