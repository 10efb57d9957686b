package outbox

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/spool"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Under an unknown delivery limit, even a group that loses nothing gets some dead letters, and it may have no permission
// for a topic. So the dead letters of records that probably come again have a queue of their own. While their topic
// denies access, they are quiet: they do not count as waiting, and no stop waits for them.

const unsureQueueSuffix = "!unsure"

// ErrUnsureOverflow means that quiet dead letters have used up their share of the spool.
var ErrUnsureOverflow = errors.New("uncertain dead letters for topics that deny access fill a tenth of the spool")

// IsUnsureQueue reports whether a queue has such dead letters.
func IsUnsureQueue(queue string) bool { return strings.HasSuffix(queue, unsureQueueSuffix) }

// IsDenied reports whether the topic of a dead letter denies access, as far as produceErr and the spool show.
func (o *Outbox) IsDenied(deadLetter *letter.Record, produceErr error) bool {
	if produce.IsDenied(produceErr) || o.Spool() == nil {
		return produce.IsDenied(produceErr)
	}
	queue := o.queueName(deadLetter)
	return o.isQueueDenied(queue) || o.isQueueDenied(queue+unsureQueueSuffix)
}

func (o *Outbox) isQueueDenied(queue string) bool {
	running, isRunning := o.drainers.Load(queue)
	if !isRunning {
		return false
	}
	health := running.(*drainer).health.Load()
	return health != nil && produce.IsDenied(health.failure)
}

func (o *Outbox) isQuiet(queue string) bool { return IsUnsureQueue(queue) && o.isQueueDenied(queue) }

// Quiet returns the number of quiet dead letters, and their size in bytes.
func (o *Outbox) Quiet() (count int, bytes int64) { return o.sumQueues(o.isQuiet) }

// IsWaitingQueue reports whether the dead letters of a queue are expected to reach their topic as they are.
func (o *Outbox) IsWaitingQueue(queue string) bool {
	return !IsRefusedQueue(queue) && !o.isQuiet(queue)
}

// Waiting returns the size of the dead letters in such queues, and the age of the oldest.
func (o *Outbox) Waiting() (bytes int64, age time.Duration) {
	if o.Spool() == nil {
		return 0, 0
	}
	for _, q := range o.Spool().Queues() {
		if o.IsWaitingQueue(q.Name()) {
			bytes += q.Bytes()
			age = max(age, q.Age())
		}
	}
	return bytes, age
}

// HasWaiting reports whether any dead letter for the same topic is on its way from the spool.
func (o *Outbox) HasWaiting(deadLetter *letter.Record) bool {
	return o.Spool() != nil && slices.ContainsFunc([]string{"", retryQueueSuffix, unsureQueueSuffix}, func(suffix string) bool {
		return o.Spool().Waiting(o.queueName(deadLetter) + suffix)
	})
}

// HasDeliverable reports whether the spool has dead letters that are worth waiting for.
func (o *Outbox) HasDeliverable() bool {
	return o.Spool() != nil && slices.ContainsFunc(o.Spool().Queues(), func(q *spool.Queue) bool {
		return q.Waiting() > 0 && o.IsWaitingQueue(q.Name())
	})
}

// chooseQueue returns the queue for a dead letter. unsureBytes is what the unsure queues have, or are about to get.
func (o *Outbox) chooseQueue(l *Letter, unsureBytes int64) (string, error) {
	queue := o.queueName(&l.Record)
	isDenied := l.IsUnsure && o.IsDenied(&l.Record, l.Failed)
	switch {
	case l.IsUnsure && unsureBytes+int64(l.Record.Size()) <= o.Limits.MaxBytes/10:
		return queue + unsureQueueSuffix, nil
	case isDenied:
		return "", ErrUnsureOverflow
	case l.AwaitsPayload:
		return queue + retryQueueSuffix, nil
	}
	return queue, nil
}
