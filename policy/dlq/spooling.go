package dlq

import (
	"context"
	"errors"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
)

// spoolUnproduced writes dead letters that were not produced to the spool. If the spool refuses one because too many
// wait there already, it tries to produce it in the remaining time.
func (w *writeJob) spoolUnproduced(ctx context.Context) {
	var failed []*deadLetterItem
	for it := range w.pendingItems() {
		if w.policy.shouldSpool(it, w.group) {
			failed = append(failed, it)
		}
	}

	w.writeToSpool(ctx, failed)
	for _, it := range failed {
		topicMayWork := errors.Is(it.err, errSpoolBacklog) || errors.Is(it.err, errAwaitsPayload)
		if it.state == statePending && topicMayWork && ctx.Err() == nil {
			w.policy.produceSync(ctx, it)
		}
	}

	for _, it := range failed {
		it.freeRecord()
	}
}

// writeToSpool writes the dead letters of items to the spool. Those that could not be written stay pending. The others
// no longer need their memory.
func (w *writeJob) writeToSpool(ctx context.Context, items []*deadLetterItem) {
	var letters []outbox.Letter
	beyondBridge := map[deadLetterTopic]error{}
	for _, it := range items {
		bridgeErr := w.policy.outbox.CheckBridge(&it.record, it.err)
		switch {
		case bridgeErr == nil || produce.Refused(it.err): // a further delivery would be refused too
		case it.ifGivenUp == owed.ComesAgain: // Kafka is the safer place
			it.err = bridgeErr
			continue
		case it.ifGivenUp != owed.MayComeAgain:
			beyondBridge[it.destination()] = bridgeErr
		}
		letters = append(letters, it.toSpoolLetter())
	}

	w.policy.outbox.Save(ctx, letters)
	for topic, cause := range beyondBridge { // or all last deliveries of the outage would die with the pod
		w.policy.holdGroup(w.group.Name, topic, cause)
	}
}

func (it *deadLetterItem) toSpoolLetter() outbox.Letter {
	return outbox.Letter{
		Record:        it.record,
		Hold:          &it.reservation,
		Failed:        it.err,
		AwaitsPayload: it.awaitsPayload,
		IsUnsure:      it.isUnsure,
		Done: func(err error) {
			if err != nil {
				it.err = err
				return
			}
			it.state = stateSpooled
			it.freeRecord()
		},
	}
}
