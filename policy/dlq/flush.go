package dlq

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

const (
	flushLook  = 10 * time.Millisecond
	flushPause = 500 * time.Millisecond // longest pause between two attempts to deliver the spool, during Flush
)

// Flush waits until the dead letters in the spool, and those that are written in the background, are in their topics,
// or until ctx ends. Call it before Close if the spool will not outlive the process.
func (p *Policy) Flush(ctx context.Context) {
	if p.store != nil {
		p.store.flushing.Store(true)
	}
	for ctx.Err() == nil && (p.writesInBackground() || p.store.deliverable()) {
		time.Sleep(flushLook)
	}
}

func (p *Policy) writesInBackground() bool {
	return p.rechecks.busy() || p.archived.busy() || p.cancellations.busy()
}

// deliverable reports whether the spool has dead letters that a topic may still accept.
func (s *store) deliverable() bool {
	opened := s.opened()
	return opened != nil && slices.ContainsFunc(opened.Queues(), func(q *spool.Queue) bool {
		return q.Waiting() > 0 && !strings.HasSuffix(q.Name(), refusedQueue)
	})
}

// pause waits between two attempts to deliver a queue. Flush shortens it.
func (s *store) pause(d time.Duration) {
	for ; d > 0; d -= flushPause {
		if !s.tasks.sleep(min(d, flushPause)) || s.flushing.Load() {
			return
		}
	}
}
