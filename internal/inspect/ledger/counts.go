package ledger

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Earliest returns the lower of two times or offsets, of which 0 is none.
func Earliest[T ~int64](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// Cell has the counts of a member and a partition in one interval. The samples count by the time of the delivery, so
// that members are compared on the same input. All else counts by the time of its event.
type Cell struct {
	Start micros.Time
	Counts
	Batches      int64           // batches that the member has acknowledged
	LateBatches  int64           // batches acknowledged after their lock expired
	Busy         micros.Duration // sum of the times that these batches took
	LastReleased int64           // records that were released at the delivery limit
	Unconfirmed  int64           // records whose acknowledgement a broker has failed
	throttled    int64
	ThrottleTime micros.Duration // records that came with a delay of a quota, and the sum of the delays
	Spooled      int64           // dead letters; only in the total of a topic
	Samples      [FaultKinds]Sample
	Distinct     distinctCounts
	extent       deliveredOffsets
}

// Add adds another cell.
func (c *Cell) Add(o *Cell) {
	c.Counts.Add(&o.Counts)
	c.Batches += o.Batches
	c.LateBatches += o.LateBatches
	c.Busy += o.Busy
	c.LastReleased += o.LastReleased
	c.Unconfirmed += o.Unconfirmed
	c.throttled += o.throttled
	c.ThrottleTime += o.ThrottleTime
	c.Spooled += o.Spooled
	c.extent.merge(&o.extent)
	c.Distinct.merge(&o.Distinct)

	for f := range c.Samples {
		c.Samples[f].Add(&o.Samples[f])
	}
}

// Add adds other counts.
func (c *Counts) Add(o *Counts) {
	c.Delivered += o.Delivered
	c.Redelivered += o.Redelivered
	c.Accepted += o.Accepted
	c.Released += o.Released
	c.Rejected += o.Rejected
	c.Refused += o.Refused
	c.Expired += o.Expired
	c.Late += o.Late
	c.Held += o.Held
}

// Series has the cells of a member and a partition, oldest first.
type Series struct {
	Member    *Member
	Topic     *Topic
	Partition *Partition
	Cells     []Cell
	Examples  [FaultKinds]recordExample // the latest record with each fault
}

type recordExample struct {
	Partition *Partition
	Offset    int64
	At        micros.Time
}

// Sum adds up all intervals.
func (s *Series) Sum() Cell { return SumCells(s.Cells) }

func (s *Series) keepLatestExample(fault Fault, e recordExample) {
	if e.At > s.Examples[fault].At {
		s.Examples[fault] = e
	}
}

func (m *Member) getOrAddSeries(p *Partition) *Series {
	if s := p.latestSeries; s != nil && s.Member == m && len(s.Cells) > 0 { // one without cells may have been forgotten
		return s
	}
	i, found := slices.BinarySearchFunc(m.Series, p.serial, func(s *Series, serial int) int {
		return s.Partition.serial - serial
	})
	if !found {
		m.Series = slices.Insert(m.Series, i, &Series{Member: m, Topic: p.Topic, Partition: p})
	}
	p.latestSeries = m.Series[i]
	return m.Series[i]
}

// updateMemberAndTopicCells lets change edit the cells of a member and of its topic, unless the time is before
// Options.Since.
func (l *Ledger) updateMemberAndTopicCells(
	m *Member,
	delivery *deliveryRange,
	at micros.Time,
	change func(*Cell),
) {
	if at >= l.Since {
		t := delivery.partition.Topic
		change(m.getOrAddSeries(delivery.partition).getOrAddCell(at, t.Width, &l.Used.Cells))
		change(l.topicTotalCellAt(t, at))
	}
}

func (l *Ledger) topicTotalCellAt(t *Topic, at micros.Time) *Cell {
	return t.Total.getOrAddCell(at, t.TotalWidth, &l.Used.TotalCells)
}

func (s *Series) getOrAddCell(at micros.Time, width micros.Duration, cellCount *int) *Cell {
	start := at.Truncate(width)
	i := len(s.Cells) - 1
	if i < 0 || s.Cells[i].Start != start {
		i = sort.Search(len(s.Cells), func(i int) bool { return s.Cells[i].Start >= start })
		if i == len(s.Cells) || s.Cells[i].Start != start {
			s.Cells = slices.Insert(s.Cells, i, Cell{Start: start})
			*cellCount++
		}
	}
	return &s.Cells[i]
}

// periodTotals has what is kept for a topic or a client, and not for each member.
type periodTotals struct {
	start    micros.Time
	Holds    timeline.Histogram
	Accepted []int64 // by delivery count, from 1
	Letters  int64
	actions  map[PolicyAction]*int64
}

// periods has one period for a finite log. With Options.Window it has about ten, so that old ones can be forgotten.
type periods []*periodTotals

func (l *ledgerState) periodWidth() micros.Duration {
	return micros.FromDuration(l.Options.Window) / PeriodsInWindow
}

// PeriodsInWindow is in how many steps a window forgets its totals.
const PeriodsInWindow = 10

func (l *Ledger) getOrAddPeriod(all *periods, at micros.Time) *periodTotals {
	start := micros.Time(0)
	if width := l.periodWidth(); width > 0 {
		start = at.Truncate(width)
	}

	for _, p := range slices.Backward(*all) {
		if p.start == start {
			return p
		}
	}

	const maxPeriods = 16 // a backlog can be much longer than the window
	if len(*all) >= maxPeriods {
		oldest := slices.MinFunc(*all, func(a, b *periodTotals) int { return cmp.Compare(a.start, b.start) })
		*all = slices.DeleteFunc(*all, func(p *periodTotals) bool { return p == oldest })
	}

	*all = append(*all, &periodTotals{start: start})
	return (*all)[len(*all)-1]
}

// Sum adds up all periods.
func (all periods) Sum() (total periodTotals) {
	for _, p := range all {
		total.Holds.Merge(&p.Holds)
		total.Letters += p.Letters
		for i, records := range p.Accepted {
			total.addAccepted(i+1, records)
		}
	}
	return total
}

func (p *periodTotals) addAccepted(deliveryCount int, records int64) {
	for len(p.Accepted) < deliveryCount {
		p.Accepted = append(p.Accepted, 0)
	}
	p.Accepted[deliveryCount-1] += records
}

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
		c.extent.merge(&deliveredOffsets{Lowest: delivery.first + 1})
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
	predatesLog := delivery.hasAnyFlag(flagNoAcquireEvent) && b.Acquired < b.Member.Origin.firstAt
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
			b.Member.getOrAddSeries(delivery.partition).keepLatestExample(fault, recordExample{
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
	})

	b.acceptedRecords += delivery.size()
	b.pace = now
	b.Member.getOrAddSeries(b.pacePartition).keepLatestExample(Slowness, recordExample{
		Partition: delivery.partition,
		Offset:    delivery.first,
		At:        b.Acquired,
	})
}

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
