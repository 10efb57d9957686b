package ledger

import (
	"cmp"
	"math"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Earliest returns the lower of two times or offsets, of which 0 is none.
func Earliest[T ~int64](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (l *Ledger) countDelivery(b *Batch, delivery *deliveryRange) {
	l.addDeliveredCounts(b, delivery, delivery.size())
}

// uncountDelivery takes back offsets that have turned out to have no record.
func (l *Ledger) uncountDelivery(b *Batch, delivery *deliveryRange) {
	b.records -= delivery.size()
	l.addDeliveredCounts(b, delivery, -delivery.size())
}

func (l *Ledger) addDeliveredCounts(b *Batch, delivery *deliveryRange, records int64) {
	l.addToPodAndPartitionRows(timeline.Key{Measure: timeline.Delivered}, b.Member, delivery.partition,
		b.Acquired, records)
	if delivery.deliveryCount > 1 {
		l.addToTimeline(delivery.partition, timeline.Key{
			Measure: timeline.Redelivered,
			Of:      timeline.Group,
		}, b.Acquired, records)
	}

	l.updateMemberAndTopicCells(b.Member, delivery, b.Acquired, func(c *Cell) {
		c.Delivered += records
		c.extent.merge(&deliveredOffsets{Lowest: someOffset(delivery.first)})
		if delivery.deliveryCount > 1 {
			c.Redelivered += records
		}
	})
}

// countAppliedAck counts an acknowledgement that the broker has applied.
func (l *Ledger) countAppliedAck(m *Member, delivery *deliveryRange, state story.State, at micros.Time) {
	if state == story.Accepted && at >= l.Since {
		delivery.partition.LastAccept = max(delivery.partition.LastAccept, at)
		if delivery.deliveryCount > 0 {
			l.getOrAddPeriod(&delivery.partition.Topic.Periods, at).
				addAccepted(int(delivery.deliveryCount), delivery.size())
		}
	}

	switch state {
	case story.Accepted:
		l.addToTimeline(delivery.partition, timeline.Key{
			Measure: timeline.Accepted,
			Of:      timeline.Group,
		}, at, delivery.size())
	case story.Released:
		l.addRangeToTimeline(timeline.Released, "", m, delivery, at)
	case story.Rejected:
		l.addRangeToTimeline(timeline.Rejected, "", m, delivery, at)
	}

	l.updateMemberAndTopicCells(m, delivery, at, func(c *Cell) {
		switch state {
		case story.Accepted:
			c.Accepted += delivery.size()
		case story.Released:
			c.Released += delivery.size()
			c.Distinct.failed.add(delivery.deliveryCount, delivery.size())
		case story.Rejected:
			c.Rejected += delivery.size()
			c.Distinct.failed.add(delivery.deliveryCount, delivery.size())
		}
	})
}

// addHoldTime adds a hold time for some records, or takes it back if their number is negative.
func (l *Ledger) addHoldTime(b *Batch, delivery *deliveryRange, at micros.Time, records int64) {
	if at < l.Since {
		return
	}
	hold := max(at.Sub(b.Acquired), 0)
	l.getOrAddPeriod(&delivery.partition.Topic.Periods, at).Holds.Add(hold, records)
	l.getOrAddPeriod(&b.Member.Client.Periods, at).Holds.Add(hold, records)
}

// countHoldTimeAtAck counts the first Accept, Release or Reject of a range.
func (l *Ledger) countHoldTimeAtAck(
	b *Batch,
	delivery *deliveryRange,
	status *story.LeaseStatus,
	at micros.Time,
	ackedAfterLeaseEnd bool,
) {
	// A member that was cut off before its lock ended has not worked too slowly.
	endedByLock := delivery.cause == "" || delivery.cause == CauseLockExpired
	afterLock := ackedAfterLeaseEnd && status.Expired && endedByLock
	if delivery.hasAnyFlag(flagCountedExpiry) {
		// the lock's duration was counted in place of the real hold time
		l.addHoldTime(b, delivery, status.Until, -delivery.size())
	} else if afterLock {
		l.countExpiry(b, delivery, status)
	}

	if at < l.Since {
		return
	}

	l.addHoldTime(b, delivery, at, delivery.size())
	l.addHoldTimeToTimeline(b, delivery, at)
	took := max(b.holdTime, at.Sub(b.Acquired), 1)
	l.updateMemberAndTopicCells(b.Member, delivery, at, func(c *Cell) {
		if b.holdTime == 0 {
			c.Batches++
		}

		c.Busy += took - b.holdTime
		if !afterLock {
			return
		}

		c.Late += delivery.size()
		c.Distinct.Late.add(delivery.deliveryCount, delivery.size())
		if b.late == nil {
			c.LateBatches++
		}
	})

	b.holdTime = took
	if afterLock {
		b.recordLateAck(delivery, status, at)
		l.addRangeToTimeline(timeline.Late, "", b.Member, delivery, at)
	}
}

// countSamplesAndExpiryAtDeliveryEnd counts a delivery once it has ended.
func (l *Ledger) countSamplesAndExpiryAtDeliveryEnd(
	b *Batch,
	delivery *deliveryRange,
	status *story.LeaseStatus,
	at micros.Time,
) {
	if !status.Ended && !status.Expired {
		return
	}

	if delivery.setFlagOnce(flagCountedEnd) {
		delivery.partition.timelineRecorder().RaiseGauge(delivery.partition.inFlightTimelineKey(),
			max(b.Acquired, l.Since), min(at, cmp.Or(status.Until, at)), delivery.size())
		l.updateMemberAndTopicCells(b.Member, delivery, b.Acquired, func(c *Cell) {
			for fault := range Slowness {
				if !fault.appliesToDelivery(delivery) {
					continue
				}
				s, size := &c.Samples[fault], float64(delivery.size())
				s.Records += delivery.size()
				if b.endedRecords[fault] == 0 {
					s.AllBatches++
				}
				s.recordsSquared += (2*float64(b.endedRecords[fault]) + size) * size
				s.faultyTimesRecords += float64(b.faultyRecords[fault]) * size
			}
		})

		for fault := range Slowness {
			if fault.appliesToDelivery(delivery) {
				b.endedRecords[fault] += delivery.size()
			}
		}
	}

	// An acknowledgement without a response may have settled the records, whatever the proxy has inferred since.
	inDoubt := delivery.hasAnyFlag(flagAcked) && status.State == story.Unknown
	isNewExpiry := status.Expired && !inDoubt && !delivery.hasAnyFlag(flagCountedExpiry)
	if isNewExpiry && !l.mayBeTransactionMarker(b, delivery) {
		l.countExpiry(b, delivery, status)
		if !delivery.hasAnyFlag(flagAcked) {
			l.addHoldTime(b, delivery, min(at, status.Until), delivery.size())
		}
	}
}

func (l *Ledger) countExpiry(b *Batch, delivery *deliveryRange, status *story.LeaseStatus) {
	delivery.flags |= flagCountedExpiry
	l.addExpiredCounts(b, delivery, status, delivery.size())
}

// uncountExpiry takes back an expiry without an acknowledgement, which an unmatched ack has refuted.
func (l *Ledger) uncountExpiry(b *Batch, delivery *deliveryRange, status *story.LeaseStatus) {
	delivery.flags &^= flagCountedExpiry
	l.addExpiredCounts(b, delivery, status, -delivery.size())
	l.addHoldTime(b, delivery, status.Until, -delivery.size())
}

func (l *Ledger) addExpiredCounts(b *Batch, delivery *deliveryRange, status *story.LeaseStatus, records int64) {
	at := max(status.Until, b.Acquired)
	l.addToPodAndPartitionRows(timeline.Key{
		Measure: timeline.LockEnded,
		Detail:  event.ReasonLockTimeout,
	}, b.Member, delivery.partition, at, records)

	l.updateMemberAndTopicCells(b.Member, delivery, at, func(c *Cell) {
		c.Expired += records
		c.Distinct.failed.add(delivery.deliveryCount, records)
	})

	if !delivery.hasAnyFlag(flagAcked) { // or else the member was in time, and something else went wrong
		l.addFaults(b, delivery, Expiring, records)
	}
}

// mayBeTransactionMarker reports whether a range that nobody acknowledged may be a transaction marker. Only the event
// of its delivery would tell, and that is from before the events that were read.
func (l *ledgerState) mayBeTransactionMarker(b *Batch, delivery *deliveryRange) bool {
	predatesLog := delivery.hasAnyFlag(flagNoAcquireEvent) && b.Acquired < b.Member.Origin.loggedSince
	return predatesLog && delivery.size() == 1 && !delivery.hasAnyFlag(flagAcked|flagReleased)
}

// appliesToDelivery reports whether a delivery says something about a member's faults of this kind. A record that
// nobody can process is released again and again, often by the same member, so only its first Release counts.
func (fault Fault) appliesToDelivery(delivery *deliveryRange) bool {
	return fault != Releasing || delivery.deliveryCount == 1
}

func (l *Ledger) countFault(b *Batch, delivery *deliveryRange, fault Fault) {
	l.addFaults(b, delivery, fault, delivery.size())
}

// addFaults adds a fault for some records, or takes it back if their number is negative.
func (l *Ledger) addFaults(b *Batch, delivery *deliveryRange, fault Fault, records int64) {
	if !fault.appliesToDelivery(delivery) {
		return
	}

	before := b.faultyRecords[fault]
	b.faultyRecords[fault] += records
	l.updateMemberAndTopicCells(b.Member, delivery, b.Acquired, func(c *Cell) {
		s := &c.Samples[fault]
		s.Faulty += records
		if fault == Expiring {
			c.Distinct.leftToExpire.add(delivery.deliveryCount, records)
		}

		s.FaultySquared += float64(2*before+records) * float64(records)
		s.faultyTimesRecords += float64(b.endedRecords[fault]) * float64(records)
		s.First = Earliest(s.First, b.Acquired)

		switch {
		case before == 0:
			s.Batches++
		case b.faultyRecords[fault] == 0:
			s.Batches--
		}

		if records > 0 {
			c.keepLatestExample(fault, recordExample{
				Partition: delivery.partition,
				Offset:    delivery.first,
				At:        b.Acquired,
			})
		}
	})
}

// countProcessingTime counts records that a member has worked on and accepted. Failures do not count, because they
// often are immediate, or a time-out. Nor does a long job count again after its lock has expired.
func (l *Ledger) countProcessingTime(b *Batch, delivery *deliveryRange, at micros.Time) {
	if b.Acquired < l.Since || b.hasRepeats {
		return
	}
	if b.pacePartition == nil {
		b.pacePartition = delivery.partition
	}

	took := float64(max(at.Sub(b.Acquired), 1))
	perRecord := math.Log(took / float64(b.acceptedRecords+delivery.size()))
	now := logTimeSums{perBatch: math.Log(took), PerRecord: perRecord, perRecordSquared: perRecord * perRecord}
	l.updateMemberAndTopicCells(b.Member, &deliveryRange{partition: b.pacePartition}, b.Acquired, func(c *Cell) {
		s := &c.Samples[Slowness]
		if b.acceptedRecords == 0 {
			s.Batches++
			s.AllBatches++
			s.First = Earliest(s.First, b.Acquired)
		}
		s.Pace.add(&b.pace, -1)
		s.Records += delivery.size()
		s.Pace.add(&now, 1)
		c.keepLatestExample(Slowness, recordExample{Partition: delivery.partition, Offset: delivery.first,
			At: b.Acquired})
	})

	b.acceptedRecords += delivery.size()
	b.pace = now

}
