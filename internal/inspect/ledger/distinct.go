package ledger

import "slices"

// deliveriesByCount counts deliveries by their delivery count. A record has only one delivery with each count, so this
// gives the number of distinct records, and can still be added up over intervals and members.
type deliveriesByCount struct {
	first [8]uint32
	later uint32
}

func (b *deliveriesByCount) add(deliveryCount uint8, deliveries int64) {
	if i := int(max(deliveryCount, 1)) - 1; i < len(b.first) {
		b.first[i] += uint32(deliveries)
	} else {
		b.later += uint32(deliveries)
	}
}

func (b *deliveriesByCount) merge(o *deliveriesByCount) {
	for i, n := range o.first {
		b.first[i] += n
	}
	b.later += o.later
}

// Records returns a lower bound for the number of distinct records. That is exact if their deliveries in this time have
// a count in common, as when all begin with the first.
func (b *deliveriesByCount) Records() int64 {
	const highestLimit = 25 // that brokers allow
	laterCounts := int64(highestLimit - len(b.first))
	return max(int64(slices.Max(b.first[:])), (int64(b.later)+laterCounts-1)/laterCounts)
}

// distinctCounts has those counts of a Cell in which one record can occur several times.
type distinctCounts struct {
	failed       deliveriesByCount // released, rejected or expired
	leftToExpire deliveriesByCount // by the time of the delivery, as the sample of Expiring
	Late         deliveriesByCount
	unconfirmed  deliveriesByCount
}

func (d *distinctCounts) merge(o *distinctCounts) {
	d.failed.merge(&o.failed)
	d.leftToExpire.merge(&o.leftToExpire)
	d.Late.merge(&o.Late)
	d.unconfirmed.merge(&o.unconfirmed)
}

// RecordsWith returns the number of distinct records among the faulty deliveries of a sample. c must cover the sample's
// time.
func (c *Cell) RecordsWith(fault Fault, s *Sample) int64 {
	records := s.Faulty // only first Releases count, and a Reject is for good
	switch fault {
	case Slowness:
		return min(max(c.Delivered-c.Redelivered, 1), s.Records)
	case Expiring:
		records = c.Distinct.leftToExpire.Records()
	case Unaccepted:
		records = c.Distinct.failed.Records()
	case Unconfirmed:
		records = c.Distinct.unconfirmed.Records()
	case Throttled:
		records = max(c.Delivered-c.Redelivered, 1)
	}

	return min(records, s.Faulty)
}
