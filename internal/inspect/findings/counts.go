package findings

import (
	"cmp"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// fault is a way in which a member can differ from its peers.
type fault int

const (
	releasing fault = iota
	rejecting
	expiring
	slowness // its sample has the accepted records, and the times of their batches
	faultKinds
)

// sample counts the deliveries that have ended, and those of them with a fault.
type sample struct {
	records    int64
	faulty     int64
	allBatches int64
	batches    int64 // with faulty records
	// These sums over the batches show how much the faults cluster.
	faultySquared, recordsSquared, faultyTimesRecords float64
	first                                             int64 // time of the first delivery with the fault; 0 if there is none
	pace                                              pace
}

func (s *sample) add(o *sample) {
	s.records += o.records
	s.faulty += o.faulty
	s.allBatches += o.allBatches
	s.batches += o.batches
	s.faultySquared += o.faultySquared
	s.recordsSquared += o.recordsSquared
	s.faultyTimesRecords += o.faultyTimesRecords
	s.first = earliest(s.first, o.first)
	s.pace.add(&o.pace, 1)
}

// earliest returns the earlier of two times, of which 0 is none.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// cell has the counts of a member and a partition in one interval. The samples count by the time of the delivery, so that
// members are compared on the same input. All else counts by the time of its line.
type cell struct {
	start int64
	Counts
	batches                 int64 // that the member has acknowledged
	lateBatches             int64 // of these, after the lock
	busy                    int64 // sum of the times that these batches took
	lastReleased            int64 // records that were released at the delivery limit
	unconfirmed             int64 // records whose acknowledgement a broker has failed
	throttled, throttleTime int64 // records that came with a delay of a quota, and the sum of the delays
	spooled                 int64 // dead letters; only in the total of a topic, as is the next
	undecided               int64 // acknowledgements about which a policy has failed to decide
	samples                 [faultKinds]sample
	extent                  extent
}

func (c *cell) add(o *cell) {
	c.Counts.add(&o.Counts)
	c.batches += o.batches
	c.lateBatches += o.lateBatches
	c.busy += o.busy
	c.lastReleased += o.lastReleased
	c.unconfirmed += o.unconfirmed
	c.throttled += o.throttled
	c.throttleTime += o.throttleTime
	c.spooled += o.spooled
	c.undecided += o.undecided
	c.extent.add(&o.extent)
	for f := range c.samples {
		c.samples[f].add(&o.samples[f])
	}
}

func (c *Counts) add(o *Counts) {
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

// series has the cells of a member and a partition, oldest first.
type series struct {
	member    *member
	topic     *topic
	partition *partition
	cells     []cell
	examples  [faultKinds]example // the latest record with each fault
}

type example struct {
	partition  *partition
	offset, at int64
}

func (s *series) sum() cell { return sumCells(s.cells) }

func (s *series) noteExample(f fault, e example) {
	if e.at > s.examples[f].at {
		s.examples[f] = e
	}
}

func (m *member) seriesOf(p *partition) *series {
	i, found := slices.BinarySearchFunc(m.series, p.serial, func(s *series, serial int) int { return s.partition.serial - serial })
	if !found {
		m.series = slices.Insert(m.series, i, &series{member: m, topic: p.topic, partition: p})
	}
	return m.series[i]
}

// count lets change edit the cells of a member and of its topic, unless the time is before Options.Since.
func (a *Analyzer) count(m *member, d *part, at int64, change func(*cell)) {
	if at >= a.since {
		t := d.partition.topic
		change(m.seriesOf(d.partition).cellAt(at, t.width, &a.used.cells))
		change(a.totalAt(t, at))
	}
}

func (a *Analyzer) totalAt(t *topic, at int64) *cell {
	return t.total.cellAt(at, t.totalWidth, &a.used.totalCells)
}

func (s *series) cellAt(at, width int64, used *int) *cell {
	start := at - at%width
	i := len(s.cells) - 1
	if i < 0 || s.cells[i].start != start {
		i = sort.Search(len(s.cells), func(i int) bool { return s.cells[i].start >= start })
		if i == len(s.cells) || s.cells[i].start != start {
			s.cells = slices.Insert(s.cells, i, cell{start: start})
			*used++
		}
	}
	return &s.cells[i]
}

// period has what is kept for a topic or a client, and not for each member.
type period struct {
	start    int64
	holds    histogram
	accepted []int64 // by delivery count, from 1
	letters  int64
	actions  map[PolicyAction]*int64
}

// periods has one period for a finite log. With Options.Window it has about ten, so that old ones can be forgotten.
type periods []*period

func (a *Analyzer) periodWidth() int64 { return a.options.Window.Microseconds() / 10 }

func (a *Analyzer) periodOf(all *periods, at int64) *period {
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

func (all periods) sum() (total period) {
	for _, p := range all {
		total.holds.merge(&p.holds)
		total.letters += p.letters
		for i, records := range p.accepted {
			total.addAccepted(i+1, records)
		}
	}
	return total
}

func (p *period) addAccepted(count int, records int64) {
	for len(p.accepted) < count {
		p.accepted = append(p.accepted, 0)
	}
	p.accepted[count-1] += records
}

func (a *Analyzer) countDelivery(b *batch, d *part) { a.addDelivered(b, d, d.size()) }

// uncountDelivery takes back offsets that have turned out to have no record.
func (a *Analyzer) uncountDelivery(b *batch, d *part) {
	b.records -= d.size()
	a.addDelivered(b, d, -d.size())
}

func (a *Analyzer) addDelivered(b *batch, d *part, records int64) {
	a.count(b.member, d, b.acquired, func(c *cell) {
		c.Delivered += records
		c.extent.add(&extent{lowest: d.first + 1})
		if d.count > 1 {
			c.Redelivered += records
		}
	})
}

// countAnswer counts an acknowledgement that the broker has applied.
func (a *Analyzer) countAnswer(m *member, d *part, state story.State, at int64) {
	if state == story.Accepted && at >= a.since {
		d.partition.lastAccept = max(d.partition.lastAccept, at)
		if d.count > 0 {
			a.periodOf(&d.partition.topic.periods, at).addAccepted(int(d.count), d.size())
		}
	}
	a.count(m, d, at, func(c *cell) {
		switch state {
		case story.Accepted:
			c.Accepted += d.size()
		case story.Released:
			c.Released += d.size()
		case story.Rejected:
			c.Rejected += d.size()
		}
	})
}

// addHold adds a hold time for some records, or takes it back if their number is negative.
func (a *Analyzer) addHold(b *batch, d *part, at, records int64) {
	if at < a.since {
		return
	}
	hold := max(at-b.acquired, 0)
	a.periodOf(&d.partition.topic.periods, at).holds.add(hold, records)
	a.periodOf(&b.member.client.periods, at).holds.add(hold, records)
}

// countHold counts the first Accept, Release or Reject of a part.
func (a *Analyzer) countHold(b *batch, d *part, status *story.LeaseStatus, at int64, late bool) {
	// A member that was cut off before its lock ended has not worked too slowly.
	afterLock := late && status.Expired && (d.cause == "" || d.cause == CauseLockExpired)
	if d.is(countedExpiry) {
		a.addHold(b, d, status.Until, -d.size()) // it stood in for this one
	} else if afterLock {
		a.countExpiry(b, d, status)
	}
	if at < a.since {
		return
	}
	a.addHold(b, d, at, d.size())
	took := max(b.took, at-b.acquired, 1)
	a.count(b.member, d, at, func(c *cell) {
		if b.took == 0 {
			c.batches++
		}
		c.busy += took - b.took
		if !afterLock {
			return
		}
		c.Late += d.size()
		if b.late == nil {
			c.lateBatches++
		}
	})
	b.took = took
	if afterLock {
		b.noteLate(d, status, at)
	}
}

// countEnd counts a delivery once it has ended.
func (a *Analyzer) countEnd(b *batch, d *part, status *story.LeaseStatus, at int64) {
	if !status.Ended && !status.Expired {
		return
	}
	if d.once(countedEnd) {
		a.count(b.member, d, b.acquired, func(c *cell) {
			for f := range slowness {
				if !f.concerns(d) {
					continue
				}
				s, size := &c.samples[f], float64(d.size())
				s.records += d.size()
				if b.ended[f] == 0 {
					s.allBatches++
				}
				s.recordsSquared += (2*float64(b.ended[f]) + size) * size
				s.faultyTimesRecords += float64(b.faults[f]) * size
			}
		})
		for f := range slowness {
			if f.concerns(d) {
				b.ended[f] += d.size()
			}
		}
	}
	// An acknowledgement without an answer may have settled the records, whatever the proxy has inferred since.
	inDoubt := d.is(acked) && status.State == story.Unknown
	if status.Expired && !inDoubt && !d.is(countedExpiry) && !a.mayBeMarker(b, d) {
		a.countExpiry(b, d, status)
		if !d.is(acked) {
			a.addHold(b, d, min(at, status.Until), d.size())
		}
	}
}

func (a *Analyzer) countExpiry(b *batch, d *part, status *story.LeaseStatus) {
	d.flags |= countedExpiry
	a.count(b.member, d, max(status.Until, b.acquired), func(c *cell) { c.Expired += d.size() })
	if !d.is(acked) { // or else the member was in time, and something else went wrong
		a.countFault(b, d, expiring)
	}
}

// mayBeMarker reports whether a part that nobody acknowledged may be a transaction marker. Only the line of its delivery
// would tell, and that is from before the lines that were read.
func (a *Analyzer) mayBeMarker(b *batch, d *part) bool {
	return d.is(unannounced) && !d.is(acked|released) && d.size() == 1 && b.acquired < b.member.origin.first
}

// concerns reports whether a delivery says something about a member's faults of this kind. A record that nobody can
// process is released again and again, often by the same member, so only its first Release counts.
func (f fault) concerns(d *part) bool { return f != releasing || d.count == 1 }

func (a *Analyzer) countFault(b *batch, d *part, f fault) {
	if !f.concerns(d) {
		return
	}
	before := b.faults[f]
	b.faults[f] += d.size()
	a.count(b.member, d, b.acquired, func(c *cell) {
		s := &c.samples[f]
		s.faulty += d.size()
		s.faultySquared += float64(2*before+d.size()) * float64(d.size())
		s.faultyTimesRecords += float64(b.ended[f]) * float64(d.size())
		s.first = earliest(s.first, b.acquired)
		if before == 0 {
			s.batches++
		}
		b.member.seriesOf(d.partition).noteExample(f, example{d.partition, d.first, b.acquired})
	})
}
