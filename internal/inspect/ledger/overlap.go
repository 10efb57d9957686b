package ledger

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// A client fetches while its application works. So when a lock expires, the slow member often receives the records again
// before it has finished them:
//
//	delivery 1 ------ lock expires
//	                  delivery 2 ---- Accept -------- Accept
//	                                  of the first    of the second; the member no longer holds anything
//
// The broker and the proxy take the first Accept for a quick one of delivery 2. Only the second shows that the member has
// worked on both deliveries, and when it finished the first.

// overlappedBatches is how many of a member's batches are searched for expired deliveries of the same records.
const overlappedBatches = 16

// noteSuccessorAck records the time of an acknowledgement in the member's earlier deliveries of the records that expired.
func (a *Ledger) noteSuccessorAck(b *Batch, d *part, at int64) {
	end, _ := b.Member.findBatch(b.Acquired)
	for _, earlier := range b.Member.batches[max(0, end-overlappedBatches):end] {
		a.eachExpired(earlier, d.partition, d.first, d.last, func(expired *part) {
			expired.successorAcked = Earliest(expired.successorAcked, at)
		})
	}
}

// noteSecondAck applies an acknowledgement of records that the member no longer holds. It proves that one more of its
// deliveries was worked on, the oldest first.
func (a *Ledger) noteSecondAck(m *Member, p *Partition, first, last int64) {
	var proven ranges.Set
	for _, b := range m.batches[max(0, len(m.batches)-overlappedBatches):] {
		for open := range proven.Within(first, last) {
			if open.Value {
				continue
			}
			a.eachExpired(b, p, open.First, open.Last, func(d *part) {
				if d.successorAcked == 0 {
					return
				}
				proven.Set(d.first, d.last, true)
				status := d.lease.Status()
				a.countHold(b, d, &status, d.successorAcked, true)
				d.flags |= acked
				d.cause = CauseLateAck
			})
		}
	}
}

// eachExpired calls do for the ranges from first to last whose lock has expired without an acknowledgement.
func (a *Ledger) eachExpired(b *Batch, p *Partition, first, last int64, do func(*part)) {
	wanted := func(d part) bool {
		overlaps := d.partition == p && d.first <= last && first <= d.last
		return overlaps && d.is(countedExpiry) && !d.is(acked)
	}
	for first <= last && slices.ContainsFunc(b.parts, wanted) {
		d, end := a.cut(b, p, first, last)
		if d != nil && wanted(*d) {
			do(d)
		}
		first = end + 1
	}
}
