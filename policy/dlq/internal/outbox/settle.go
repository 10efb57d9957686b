package outbox

import (
	"sync"
	"time"
)

const inFlightPollInterval = 5 * time.Millisecond

// inFlightAttempts counts the attempts to deliver from the spool that are under way. An attempt lasts until its dead
// letters have left their queue.
type inFlightAttempts struct {
	mu       sync.Mutex
	attempts int
	closed   bool
}

// tryBegin reports whether an attempt may begin. The caller must then call end.
func (a *inFlightAttempts) tryBegin() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.attempts++
	}
	return !a.closed
}

func (a *inFlightAttempts) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.attempts--
}

// closeAndCount lets no further attempt begin, and returns how many are under way.
func (a *inFlightAttempts) closeAndCount() (attempts int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	return a.attempts
}

// StopAndAwaitInFlight ends the delivery of the spool, and waits for the dead letters that are on their way: the next
// process would write them again. After BeginFlush it does not wait, because the spool has had its time, and the rest
// of the stop is for the audit log.
func (o *Outbox) StopAndAwaitInFlight(timeout time.Duration) {
	if o == nil || o.flushing.Load() {
		return
	}
	for end := time.Now().Add(timeout); o.inFlight.closeAndCount() > 0 && time.Now().Before(end); {
		time.Sleep(inFlightPollInterval)
	}
}
