package outbox

import (
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

// maxRestoreTime limits the time that a backlog spends on payloads, because newer dead letters wait behind them.
const maxRestoreTime = time.Minute

// Restorer completes dead letters that were spooled without their payload.
type Restorer interface {
	// CanRestore reports whether the source topic may have the payload.
	CanRestore(spooled *letter.Record) bool
	// Restore returns the dead letter with its payload, or nil. An error means that the source does not work now.
	Restore(ctx context.Context, spooled *letter.Record) (*letter.Record, error)
}

// restoreFirstPayload shortens a batch, so that a dead letter that gets its payload back is alone in memory. It returns
// that dead letter if it is the first. If the source does not work, the whole batch goes on as it is.
func (d *drainer) restoreFirstPayload(entries []spool.Entry) (batch []spool.Entry, restored *letter.Record) {
	isPartlyDelivered := slices.ContainsFunc(d.attempts, func(a attempt) bool { return a.result != "" })
	isOutOfTime := d.Urgency.SkipsBackoff() || d.restoreTime > maxRestoreTime
	if d.Restorer == nil || isOutOfTime || isPartlyDelivered { // a shorter batch would forget those results
		return entries, nil
	}

	for i, entry := range entries {
		spooled, err := letter.Decode(entry.Data)
		if err != nil || !d.Restorer.CanRestore(&spooled) {
			continue
		}
		if !d.HasCapacity(&spooled) {
			break
		}
		if i > 0 {
			return entries[:i], nil
		}

		d.roundTrip.Store(0) // no acknowledgement should wait for this queue now
		startedAt := time.Now()
		restored, err := d.restorePayloadUnlessShutdown(&spooled)
		if err != nil {
			break
		}

		d.restoreTime += time.Since(startedAt)
		return entries[:1], restored
	}

	return entries, nil
}

// restorePayloadUnlessShutdown leaves the time of a shutdown to the delivery, because the spool may be deleted
// afterwards.
func (d *drainer) restorePayloadUnlessShutdown(spooled *letter.Record) (*letter.Record, error) {
	const pollInterval = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(d.Tasks.Context())
	defer cancel()
	d.Tasks.Run(func() {
		for contexts.Sleep(ctx, pollInterval) == nil {
			if d.Urgency.SkipsBackoff() {
				cancel()
			}
		}
	})
	return d.Restorer.Restore(ctx, spooled)
}
