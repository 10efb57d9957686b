package outbox

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

// flushPause is the longest pause between two attempts to deliver the spool, after Hurry.
const flushPause = 500 * time.Millisecond

// Hurry shortens the pauses between attempts, because the process is about to end.
func (s *Outbox) Hurry() {
	if s != nil {
		s.flushing.Store(true)
	}
}

// Deliverable reports whether the spool has dead letters that no topic has refused.
func (s *Outbox) Deliverable() bool {
	opened := s.Spool()
	return opened != nil && slices.ContainsFunc(opened.Queues(), func(q *spool.Queue) bool {
		return q.Waiting() > 0 && !IsRefused(q.Name())
	})
}

// pause waits between two attempts to deliver a queue. Hurry shortens it.
func (s *Outbox) pause(d time.Duration) {
	for ; d > 0; d -= flushPause {
		if !s.Tasks.Sleep(min(d, flushPause)) || s.flushing.Load() {
			return
		}
	}
}
