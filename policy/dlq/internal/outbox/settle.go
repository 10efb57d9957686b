package outbox

import (
	"sync"
	"time"
)

const settleLook = 5 * time.Millisecond

// sending counts the attempts to deliver from the spool that are under way. An attempt lasts until its dead letters have left
// their queue.
type sending struct {
	mu       sync.Mutex
	attempts int
	closed   bool
}

// begin reports whether an attempt may begin. The caller must then call end.
func (s *sending) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.attempts++
	}
	return !s.closed
}

func (s *sending) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts--
}

// close lets no further attempt begin, and returns how many are under way.
func (s *sending) close() (attempts int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.attempts
}

// Settle ends the delivery of the spool, and waits for the dead letters that are on their way: the next process would write them again. After BeginFlush it does not wait, because the spool has had its time, and the rest of the stop is for the audit log.
func (s *Outbox) Settle(longest time.Duration) {
	if s == nil || s.flushing.Load() {
		return
	}
	for end := time.Now().Add(longest); s.sending.close() > 0 && time.Now().Before(end); {
		time.Sleep(settleLook)
	}
}
