package ledger

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// A client fetches while its application works. So when a lock expires, the slow member often receives the records
// again before it has finished them:
//
//	delivery 1 ------ lock expires
//	                  delivery 2 ---- Accept -------- Accept
//	                                  of the first    of the second; the member no longer holds anything
//
// The broker and the proxy take the first Accept for a quick one of delivery 2. Only the second shows that the member
// has worked on both deliveries, and when it finished the first.

// maxOverlappedBatches is how many of a member's batches are searched for expired deliveries of the same records.
const maxOverlappedBatches = 16

// setAckTimeOnEarlierExpiredDeliveries records the time of an acknowledgement in the member's earlier deliveries of the
// records that expired.
func (l *Ledger) setAckTimeOnEarlierExpiredDeliveries(b *Batch, delivery *deliveryRange, at micros.Time) {
	end, _ := b.Member.findBatch(b.Acquired)
	for _, earlier := range b.Member.batches[max(0, end-maxOverlappedBatches):end] {
		l.forEachExpiredRange(earlier, delivery.partition, delivery.first, delivery.last,
			func(expired *deliveryRange) {
				expired.successorAckedAt = Earliest(expired.successorAckedAt, at)
			})
	}
}

// applySecondAckToExpiredDelivery applies an acknowledgement of records that the member no longer holds. It proves that
// one more of its deliveries was worked on, the oldest first.
func (l *Ledger) applySecondAckToExpiredDelivery(m *Member, p *Partition, first, last int64) {
	var proven ranges.Set
	for _, b := range m.batches[max(0, len(m.batches)-maxOverlappedBatches):] {
		for open := range proven.Within(first, last) {
			if open.Value {
				continue
			}

			l.forEachExpiredRange(b, p, open.First, open.Last, func(delivery *deliveryRange) {
				if delivery.successorAckedAt == 0 {
					return
				}
				proven.Set(delivery.first, delivery.last, true)
				status := delivery.lease.Status()
				l.countHoldTimeAtAck(b, delivery, &status, delivery.successorAckedAt, true)
				delivery.flags |= flagAcked
				delivery.cause = CauseLateAck
			})
		}
	}
}

// forEachExpiredRange calls do for the ranges from first to last whose lock has expired without an acknowledgement.
func (l *Ledger) forEachExpiredRange(b *Batch, p *Partition, first, last int64, do func(*deliveryRange)) {
	wanted := func(delivery deliveryRange) bool {
		overlaps := delivery.partition == p && delivery.first <= last && first <= delivery.last
		return overlaps && delivery.hasAnyFlag(flagCountedExpiry) && !delivery.hasAnyFlag(flagAcked)
	}
	for first <= last && slices.ContainsFunc(b.ranges, wanted) {
		delivery, end := l.splitOutRange(b, p, first, last)
		if delivery != nil && wanted(*delivery) {
			do(delivery)
		}
		first = end + 1
	}
}
