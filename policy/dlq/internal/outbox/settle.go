package outbox

import (
	"sync"
	"time"
)

const (
	answerWait = time.Second // the default of Outbox.AnswerWait
	settleLook = 5 * time.Millisecond
)

// sending counts the attempts to deliver from the spool that are under way. An attempt lasts until its dead letters have left
// their queue.
type sending struct {
	mu         sync.Mutex
	attempts   int
	closed     bool
	lastAnswer time.Time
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

// noteAnswer notes that a topic has taken a dead letter.
func (s *sending) noteAnswer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastAnswer = time.Now()
}

// close lets no further attempt begin, and returns what is under way.
func (s *sending) close() (attempts int, lastAnswer time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	return s.attempts, s.lastAnswer
}

// Settle ends the delivery of the spool, and waits for the dead letters that are on their way: the next process would write them
// again. It gives up if no topic takes one within AnswerWait, and after three times that.
func (s *Outbox) Settle() {
	if s == nil {
		return
	}
	began := time.Now()
	for time.Since(began) < 3*s.AnswerWait {
		attempts, lastAnswer := s.sending.close()
		if attempts == 0 || min(time.Since(began), time.Since(lastAnswer)) > s.AnswerWait {
			return
		}
		time.Sleep(settleLook)
	}
}
