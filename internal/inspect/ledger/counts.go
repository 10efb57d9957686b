package ledger

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Earliest returns the earlier of two times, of which 0 is none.
func Earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// Cell has the counts of a member and a partition in one interval. The samples count by the time of the delivery, so that
// members are compared on the same input. All else counts by the time of its event.
type Cell struct {
	Start int64
	Counts
	Batches                 int64 // batches that the member has acknowledged
	LateBatches             int64 // batches acknowledged after their lock expired
	Busy                    int64 // sum of the times that these batches took
	LastReleased            int64 // records that were released at the delivery limit
	Unconfirmed             int64 // records whose acknowledgement a broker has failed
	throttled, ThrottleTime int64 // records that came with a delay of a quota, and the sum of the delays
	Spooled                 int64 // dead letters; only in the total of a topic
	Samples                 [FaultKinds]Sample
	Distinct                distinctCounts
	extent                  extent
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
	c.extent.add(&o.extent)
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
	Examples  [FaultKinds]example // the latest record with each fault
}

type example struct {
	Partition  *Partition
	Offset, At int64
}

// Sum adds up all intervals.
func (s *Series) Sum() Cell { return SumCells(s.Cells) }

func (s *Series) noteExample(f Fault, e example) {
	if e.At > s.Examples[f].At {
		s.Examples[f] = e
	}
}

func (m *Member) seriesOf(p *Partition) *Series {
	if s := p.latestSeries; s != nil && s.Member == m && len(s.Cells) > 0 { // one without cells may have been forgotten
		return s
	}
	i, found := slices.BinarySearchFunc(m.Series, p.serial, func(s *Series, serial int) int { return s.Partition.serial - serial })
	if !found {
		m.Series = slices.Insert(m.Series, i, &Series{Member: m, Topic: p.Topic, Partition: p})
	}
	p.latestSeries = m.Series[i]
	return m.Series[i]
}

// count lets change edit the cells of a member and of its topic, unless the time is before Options.Since.
func (a *Ledger) count(m *Member, d *part, at int64, change func(*Cell)) {
	if at >= a.Since {
		t := d.partition.Topic
		change(m.seriesOf(d.partition).cellAt(at, t.Width, &a.Used.Cells))
		change(a.totalAt(t, at))
	}
}

func (a *Ledger) totalAt(t *Topic, at int64) *Cell {
	return t.Total.cellAt(at, t.TotalWidth, &a.Used.TotalCells)
}

func (s *Series) cellAt(at, width int64, used *int) *Cell {
	start := at - at%width
	i := len(s.Cells) - 1
	if i < 0 || s.Cells[i].Start != start {
		i = sort.Search(len(s.Cells), func(i int) bool { return s.Cells[i].Start >= start })
		if i == len(s.Cells) || s.Cells[i].Start != start {
			s.Cells = slices.Insert(s.Cells, i, Cell{Start: start})
			*used++
		}
	}
	return &s.Cells[i]
}

// period has what is kept for a topic or a client, and not for each member.
type period struct {
	start    int64
	Holds    timeline.Histogram
	Accepted []int64 // by delivery count, from 1
	Letters  int64
	actions  map[PolicyAction]*int64
}

// periods has one period for a finite log. With Options.Window it has about ten, so that old ones can be forgotten.
type periods []*period

func (a *facts) periodWidth() int64 { return a.Options.Window.Microseconds() / PeriodsInWindow }

// PeriodsInWindow is in how many steps a window forgets its totals.
const PeriodsInWindow = 10

func (a *Ledger) periodOf(all *periods, at int64) *period {
	start := int64(0)
	if width := a.periodWidth(); width > 0 {
		start = at - at%width
	}
	for _, p := range slices.Backward(*all) {
		if p.start == start {
			return p
		}
	}
	const maxPeriods = 16 // a backlog can be much longer than the window
	if len(*all) >= maxPeriods {
		oldest := slices.MinFunc(*all, func(a, b *period) int { return cmp.Compare(a.start, b.start) })
		*all = slices.DeleteFunc(*all, func(p *period) bool { return p == oldest })
	}
	*all = append(*all, &period{start: start})
	return (*all)[len(*all)-1]
}

// Sum adds up all periods.
func (all periods) Sum() (total period) {
	for _, p := range all {
		total.Holds.Merge(&p.Holds)
		total.Letters += p.Letters
		for i, records := range p.Accepted {
			total.addAccepted(i+1, records)
		}
	}
	return total
}

func (p *period) addAccepted(count int, records int64) {
	for len(p.Accepted) < count {
		p.Accepted = append(p.Accepted, 0)
	}
	p.Accepted[count-1] += records
}

func (a *Ledger) countDelivery(b *Batch, d *part) { a.addDelivered(b, d, d.size()) }

// uncountDelivery takes back offsets that have turned out to have no record.
func (a *Ledger) uncountDelivery(b *Batch, d *part) {
	b.records -= d.size()
	a.addDelivered(b, d, -d.size())
}

func (a *Ledger) addDelivered(b *Batch, d *part, records int64) {
	a.recordBoth(timeline.Key{Measure: timeline.Delivered}, b.Member, d.partition, b.Acquired, records)
	if d.count > 1 {
		a.recordFor(d.partition, timeline.Key{Measure: timeline.Redelivered, Of: timeline.Group}, b.Acquired, records)
	}
	a.count(b.Member, d, b.Acquired, func(c *Cell) {
		c.Delivered += records
		c.extent.add(&extent{Lowest: d.first + 1})
		if d.count > 1 {
			c.Redelivered += records
		}
	})
}

// countAnswer counts an acknowledgement that the broker has applied.
func (a *Ledger) countAnswer(m *Member, d *part, state story.State, at int64) {
	if state == story.Accepted && at >= a.Since {
		d.partition.LastAccept = max(d.partition.LastAccept, at)
		if d.count > 0 {
			a.periodOf(&d.partition.Topic.Periods, at).addAccepted(int(d.count), d.size())
		}
	}
	switch state {
	case story.Accepted:
		a.recordFor(d.partition, timeline.Key{Measure: timeline.Accepted, Of: timeline.Group}, at, d.size())
	case story.Released:
		a.record(timeline.Released, "", m, d, at)
	case story.Rejected:
		a.record(timeline.Rejected, "", m, d, at)
	}
	a.count(m, d, at, func(c *Cell) {
		switch state {
		case story.Accepted:
			c.Accepted += d.size()
		case story.Released:
			c.Released += d.size()
			c.Distinct.failed.add(d.count, d.size())
		case story.Rejected:
			c.Rejected += d.size()
			c.Distinct.failed.add(d.count, d.size())
		}
	})
}

// addHold adds a hold time for some records, or takes it back if their number is negative.
func (a *Ledger) addHold(b *Batch, d *part, at, records int64) {
	if at < a.Since {
		return
	}
	hold := max(at-b.Acquired, 0)
	a.periodOf(&d.partition.Topic.Periods, at).Holds.Add(hold, records)
	a.periodOf(&b.Member.Client.Periods, at).Holds.Add(hold, records)
}

// countHold counts the first Accept, Release or Reject of a range.
func (a *Ledger) countHold(b *Batch, d *part, status *story.LeaseStatus, at int64, late bool) {
	// A member that was cut off before its lock ended has not worked too slowly.
	endedByLock := d.cause == "" || d.cause == CauseLockExpired
	afterLock := late && status.Expired && endedByLock
	if d.is(countedExpiry) {
		a.addHold(b, d, status.Until, -d.size()) // the lock's duration was counted in place of the real hold time
	} else if afterLock {
		a.countExpiry(b, d, status)
	}
	if at < a.Since {
		return
	}
	a.addHold(b, d, at, d.size())
	a.recordHold(b, d, at)
	took := max(b.took, at-b.Acquired, 1)
	a.count(b.Member, d, at, func(c *Cell) {
		if b.took == 0 {
			c.Batches++
		}
		c.Busy += took - b.took
		if !afterLock {
			return
		}
		c.Late += d.size()
		c.Distinct.Late.add(d.count, d.size())
		if b.late == nil {
			c.LateBatches++
		}
	})
	b.took = took
	if afterLock {
		b.noteLate(d, status, at)
		a.record(timeline.Late, "", b.Member, d, at)
	}
}

// countEnd counts a delivery once it has ended.
func (a *Ledger) countEnd(b *Batch, d *part, status *story.LeaseStatus, at int64) {
	if !status.Ended && !status.Expired {
		return
	}
	if d.once(countedEnd) {
		d.partition.timeline().Raise(d.partition.inFlight(), max(b.Acquired, a.Since), min(at, cmp.Or(status.Until, at)), d.size())
		a.count(b.Member, d, b.Acquired, func(c *Cell) {
			for f := range Slowness {
				if !f.concerns(d) {
					continue
				}
				s, size := &c.Samples[f], float64(d.size())
				s.Records += d.size()
				if b.ended[f] == 0 {
					s.AllBatches++
				}
				s.recordsSquared += (2*float64(b.ended[f]) + size) * size
				s.faultyTimesRecords += float64(b.faults[f]) * size
			}
		})
		for f := range Slowness {
			if f.concerns(d) {
				b.ended[f] += d.size()
			}
		}
	}
	// An acknowledgement without a response may have settled the records, whatever the proxy has inferred since.
	inDoubt := d.is(acked) && status.State == story.Unknown
	isNewExpiry := status.Expired && !inDoubt && !d.is(countedExpiry)
	if isNewExpiry && !a.mayBeMarker(b, d) {
		a.countExpiry(b, d, status)
		if !d.is(acked) {
			a.addHold(b, d, min(at, status.Until), d.size())
		}
	}
}

func (a *Ledger) countExpiry(b *Batch, d *part, status *story.LeaseStatus) {
	d.flags |= countedExpiry
	a.addExpired(b, d, status, d.size())
}

// uncountExpiry takes back an expiry without an acknowledgement, which an unmatched ack has refuted.
func (a *Ledger) uncountExpiry(b *Batch, d *part, status *story.LeaseStatus) {
	d.flags &^= countedExpiry
	a.addExpired(b, d, status, -d.size())
	a.addHold(b, d, status.Until, -d.size())
}

func (a *Ledger) addExpired(b *Batch, d *part, status *story.LeaseStatus, records int64) {
	at := max(status.Until, b.Acquired)
	a.recordBoth(timeline.Key{Measure: timeline.LockEnded, Detail: event.ReasonLockTimeout}, b.Member, d.partition, at, records)
	a.count(b.Member, d, at, func(c *Cell) {
		c.Expired += records
		c.Distinct.failed.add(d.count, records)
	})
	if !d.is(acked) { // or else the member was in time, and something else went wrong
		a.addFaults(b, d, Expiring, records)
	}
}

// mayBeMarker reports whether a range that nobody acknowledged may be a transaction marker. Only the event of its delivery
// would tell, and that is from before the events that were read.
func (a *facts) mayBeMarker(b *Batch, d *part) bool {
	predatesLog := d.is(unannounced) && b.Acquired < b.Member.Origin.first
	return predatesLog && d.size() == 1 && !d.is(acked|released)
}

// concerns reports whether a delivery says something about a member's faults of this kind. A record that nobody can
// process is released again and again, often by the same member, so only its first Release counts.
func (f Fault) concerns(d *part) bool { return f != Releasing || d.count == 1 }

func (a *Ledger) countFault(b *Batch, d *part, f Fault) { a.addFaults(b, d, f, d.size()) }

// addFaults adds a fault for some records, or takes it back if their number is negative.
func (a *Ledger) addFaults(b *Batch, d *part, f Fault, records int64) {
	if !f.concerns(d) {
		return
	}
	before := b.faults[f]
	b.faults[f] += records
	a.count(b.Member, d, b.Acquired, func(c *Cell) {
		s := &c.Samples[f]
		s.Faulty += records
		if f == Expiring {
			c.Distinct.leftToExpire.add(d.count, records)
		}
		s.FaultySquared += float64(2*before+records) * float64(records)
		s.faultyTimesRecords += float64(b.ended[f]) * float64(records)
		s.First = Earliest(s.First, b.Acquired)
		switch {
		case before == 0:
			s.Batches++
		case b.faults[f] == 0:
			s.Batches--
		}
		if records > 0 {
			b.Member.seriesOf(d.partition).noteExample(f, example{d.partition, d.first, b.Acquired})
		}
	})
}

// countPace counts records that a member has worked on and accepted. Failures do not count, because they often are
// immediate, or a time-out. Nor does a long job count again after its lock has expired.
func (a *Ledger) countPace(b *Batch, d *part, at int64) {
	if b.Acquired < a.Since || b.repeats {
		return
	}
	if b.paced == nil {
		b.paced = d.partition
	}
	took := float64(max(at-b.Acquired, 1))
	perRecord := math.Log(took / float64(b.accepted+d.size()))
	now := pace{math.Log(took), perRecord, perRecord * perRecord}
	a.count(b.Member, &part{partition: b.paced}, b.Acquired, func(c *Cell) {
		s := &c.Samples[Slowness]
		if b.accepted == 0 {
			s.Batches++
			s.AllBatches++
			s.First = Earliest(s.First, b.Acquired)
		}
		s.Pace.add(&b.pace, -1)
		s.Records += d.size()
		s.Pace.add(&now, 1)
	})
	b.accepted += d.size()
	b.pace = now
	b.Member.seriesOf(b.paced).noteExample(Slowness, example{d.partition, d.first, b.Acquired})
}

// LateBatch is a batch that its member finished after the lock had expired.
type LateBatch struct {
	Member   *Member
	Example  example
	Acquired int64
	Hold     int64 // until its last acknowledgement
	Lock     int64 // with renewals
	Records  int64
}

// keptLateBatches is how many late batches of a topic are kept, to name a lock and a batch size.
const keptLateBatches = 200

// noteLate records an acknowledgement after the lock.
func (b *Batch) noteLate(d *part, status *story.LeaseStatus, at int64) {
	if b.late == nil {
		b.late = &LateBatch{Member: b.Member, Example: example{d.partition, d.first, at}, Acquired: b.Acquired, Lock: status.Until - b.Acquired}
		t := d.partition.Topic
		if len(t.Late) >= 2*keptLateBatches {
			t.Late = longestAndLatest(t.Late)
		}
		t.Late = append(t.Late, b.late)
	}
	b.late.Hold = max(b.late.Hold, at-b.Acquired)
	b.late.Records = b.records
}

// longestAndLatest halves a list, and keeps the batch that decides which lock is enough.
func longestAndLatest(all []*LateBatch) []*LateBatch {
	old := all[:len(all)-keptLateBatches]
	longest := slices.MaxFunc(old, func(a, b *LateBatch) int { return cmp.Compare(a.Hold, b.Hold) })
	return append([]*LateBatch{longest}, all[len(old):]...)
}
