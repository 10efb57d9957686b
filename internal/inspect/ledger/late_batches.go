package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// LateBatch is a batch that its member finished after the lock had expired.
type LateBatch struct {
	Member   *Member
	Example  recordExample
	Acquired micros.Time
	Hold     micros.Duration // until its last acknowledgement
	Lock     micros.Duration // with renewals
	Records  int64
}

// maxLateBatches is how many late batches of a topic are kept, to name a lock and a batch size.
const maxLateBatches = 200

// recordLateAck records an acknowledgement after the lock.
func (b *Batch) recordLateAck(delivery *deliveryRange, status *story.LeaseStatus, at micros.Time) {
	if b.late == nil {
		b.late = &LateBatch{
			Member: b.Member,
			Example: recordExample{
				Partition: delivery.partition,
				Offset:    delivery.first,
				At:        at,
			},
			Acquired: b.Acquired,
			Lock:     status.Until.Sub(b.Acquired),
		}

		t := delivery.partition.Topic
		if len(t.Late) >= 2*maxLateBatches {
			t.Late = keepLongestAndLatestBatches(t.Late)
		}
		t.Late = append(t.Late, b.late)
	}

	b.late.Hold = max(b.late.Hold, at.Sub(b.Acquired))
	b.late.Records = b.records
}

// keepLongestAndLatestBatches halves a list, and keeps the batch that decides which lock is enough.
func keepLongestAndLatestBatches(all []*LateBatch) []*LateBatch {
	old := all[:len(all)-maxLateBatches]
	longest := slices.MaxFunc(old, func(a, b *LateBatch) int { return cmp.Compare(a.Hold, b.Hold) })
	return append([]*LateBatch{longest}, all[len(old):]...)
}
