package outbox

import (
	"context"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// AwaitBacklog reports whether a dead letter can go straight to its topic, because no earlier one waits in the spool.
// ctx has the deadline for producing it.
//
// Under steady traffic a queue is never empty, since new dead letters join it during each round trip. So once it is
// short and its topic works, they wait for its end instead. That takes two round trips, and keeps the order.
func (o *Outbox) AwaitBacklog(ctx context.Context, deadLetter *letter.Record) bool {
	if !o.HasBacklog(deadLetter) {
		return true
	}

	running, _ := o.drainers.Load(o.queueName(deadLetter))
	d, ok := running.(*drainer)
	if !ok {
		return false
	}

	maxWait := drainTimeout
	if deadline, ok := ctx.Deadline(); ok {
		maxWait = time.Until(deadline) * 2 / 3
	}

	roundTrip := time.Duration(d.roundTrip.Load())
	if roundTrip == 0 || 2*roundTrip > maxWait {
		return false
	}

	select {
	case <-d.ended:
	case <-ctx.Done():
	case <-time.After(maxWait):
		d.roundTrip.Store(0) // the topic has stalled again, so nobody else should wait
	}
	return !o.HasBacklog(deadLetter)
}
