package outbox

import (
	"errors"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// maxBridgedOutage is how long a spool that is deleted with its pod stands in for a topic. It outlasts the 9 s after
// which Kafka replaces a dead leader, and the backoff that follows. A stop can still wait for such an outage to end.
const maxBridgedOutage = 20 * time.Second

var (
	errEphemeralSpool = errors.New("the spool is deleted with the pod")
	errLongOutage     = errors.New("the topic has taken no dead letter for " + maxBridgedOutage.String())
)

// topicHealth is what a drainer knows about its topic.
type topicHealth struct {
	workedAt time.Time // when the queue last moved, or waited for something else; zero: never
	failure  error     // of the latest attempt
}

// noteAttempt notes the result of an attempt to deliver a batch.
func (d *drainer) noteAttempt(delivered int, err error) {
	health := topicHealth{failure: err}
	if before := d.health.Load(); before != nil {
		health.workedAt = before.workedAt
	}

	_, awaitsSource := errors.AsType[*sourceError](err)
	if awaitsSource || delivered > 0 {
		health.workedAt = d.Limits.Now()
	}
	d.health.Store(&health)
}

// CheckBridge returns an error if the spool only bridges short outages, and the topic of a dead letter is not expected
// back soon. produceErr is why the dead letter was not produced, and may be nil. IsSpoolError is true for the result.
func (o *Outbox) CheckBridge(deadLetter *letter.Record, produceErr error) error {
	if o.Spool() == nil || !o.OnlyBridges {
		return nil
	}
	if produce.IsDenied(produceErr) {
		return &spoolError{produceErr: produceErr, writeErr: errEphemeralSpool}
	}

	running, isRunning := o.drainers.Load(o.queueName(deadLetter))
	if !isRunning {
		return nil
	}

	d := running.(*drainer)
	health := d.health.Load()
	if health == nil {
		health = &topicHealth{}
	}
	outage := min(d.queue.Age(), o.Limits.Now().Sub(health.workedAt))
	switch {
	case d.queue.Waiting() == 0:
		return nil
	case produce.IsDenied(health.failure):
		return &spoolError{produceErr: health.failure, writeErr: errEphemeralSpool}
	case outage > maxBridgedOutage:
		return &spoolError{produceErr: errLongOutage, writeErr: errEphemeralSpool}
	}
	return nil
}

// HasPlaceForBatch reports whether the dead letters of a request for this topic would be stored now. That one dead letter
// has fitted into the spool does not show it.
func (o *Outbox) HasPlaceForBatch(deadLetter *letter.Record) bool {
	if o.Spool() == nil {
		return true
	}

	queue := o.queueName(deadLetter)
	if o.HasBacklog(deadLetter) { // otherwise the topic has taken all that there was
		if !o.IsUsable() || o.CheckBridge(deadLetter, nil) != nil {
			return false
		}

		usedBytes, _ := o.Spool().Size()
		refusedBytes, wasRefused := o.refusedBatchBytes.Load(queue)
		if wasRefused && usedBytes+refusedBytes.(int64) > o.Limits.MaxBytes {
			return false
		}
	}

	o.refusedBatchBytes.Delete(queue)
	return true
}

// noteRefusedBatch keeps the size of the largest batch for a topic that the spool has refused.
func (o *Outbox) noteRefusedBatch(queue string, bytes int64) {
	if before, found := o.refusedBatchBytes.Load(queue); !found || bytes > before.(int64) {
		o.refusedBatchBytes.Store(queue, bytes)
	}
}
