package ledger

import (
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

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
	FailedRounds int64           // dead letters of copies that scheduled retries have sent; only in the total of a topic
	Samples      [FaultKinds]Sample
	Examples     [FaultKinds]recordExample // the latest record with each fault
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
	c.FailedRounds += o.FailedRounds
	c.extent.merge(&o.extent)
	c.Distinct.merge(&o.Distinct)

	for f := range c.Samples {
		c.Samples[f].Add(&o.Samples[f])
		c.keepLatestExample(Fault(f), o.Examples[f])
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
}

type recordExample struct {
	Partition *Partition
	Offset    int64
	At        micros.Time
}

// Sum adds up all intervals.
func (s *Series) Sum() Cell { return SumCells(s.Cells) }

func (c *Cell) keepLatestExample(fault Fault, e recordExample) {
	if e.At > c.Examples[fault].At {
		c.Examples[fault] = e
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
