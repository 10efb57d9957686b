package outbox

import (
	"context"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// AwaitBacklog reports whether a dead letter can go straight to its topic, because no earlier one waits in the spool. ctx has
// the deadline for producing it.
//
// Under steady traffic a queue is never empty, since new dead letters join it during each round trip. So once it is short and
// its topic works, they wait for its end instead. That takes two round trips, and keeps the order.
func (s *Outbox) AwaitBacklog(ctx context.Context, l *letter.Record) bool {
	if !s.HasBacklog(l) {
		return true
	}
	running, _ := s.draining.Load(s.queueName(l))
	d, ok := running.(*drainer)
	if !ok {
		return false
	}
	patience := drainTimeout
	if deadline, ok := ctx.Deadline(); ok {
		patience = time.Until(deadline) * 2 / 3
	}
	roundTrip := time.Duration(d.roundTrip.Load())
	if roundTrip == 0 || 2*roundTrip > patience {
		return false
	}
	select {
	case <-d.ended:
	case <-ctx.Done():
	case <-time.After(patience):
		d.roundTrip.Store(0) // the topic has stalled again, so nobody else should wait
	}
	return !s.HasBacklog(l)
}
