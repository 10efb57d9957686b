package outbox

import (
	"context"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

// Restorer completes dead letters that were spooled without their payload.
type Restorer interface {
	// CanRestore reports whether the source topic may have the payload.
	CanRestore(spooled *letter.Record) bool
	// Restore returns the dead letter with its payload, or nil.
	Restore(ctx context.Context, spooled *letter.Record) *letter.Record
}

// restoreFirst shortens a batch, so that a dead letter that gets its payload back is alone in memory. It returns that dead
// letter if it is the first. After a failure, the whole batch goes on as it is, so that no source can block the spool.
func (d *drainer) restoreFirst(entries []spool.Entry) (batch []spool.Entry, restored *letter.Record) {
	isPartlyDelivered := slices.ContainsFunc(d.done, func(a attempt) bool { return a.result != "" })
	if d.Restorer == nil || d.Urgency.Hurried() || isPartlyDelivered { // a shorter batch would forget those results
		return entries, nil
	}

	for i, entry := range entries {
		spooled, err := letter.Decode(entry.Data)
		if err != nil || !d.Restorer.CanRestore(&spooled) {
			continue
		}
		if i > 0 {
			return entries[:i], nil
		}
		if restored := d.restoreUntilShutdown(&spooled); restored != nil {
			return entries[:1], restored
		}
		break
	}
	return entries, nil
}

// restoreUntilShutdown leaves the time of a shutdown to the delivery, because the spool may be deleted afterwards.
func (d *drainer) restoreUntilShutdown(spooled *letter.Record) *letter.Record {
	const pollInterval = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(d.Tasks.Context())
	defer cancel()
	d.Tasks.Run(func() {
		for contexts.Sleep(ctx, pollInterval) == nil {
			if d.Urgency.Hurried() {
				cancel()
			}
		}
	})
	return d.Restorer.Restore(ctx, spooled)
}
