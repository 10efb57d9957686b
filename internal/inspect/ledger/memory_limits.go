package ledger

import (
	"cmp"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// memoryLimits bound what a Ledger keeps. A healthy log in the order of time reaches only the limit of the cells.
type memoryLimits struct {
	Usage
	Outcomes                           int
	partitions, Members, streams, gaps int
}

// Usage counts the things whose number grows with the events.
type Usage struct {
	Ranges       int // about 350 bytes each, with their batch
	Cells        int // 700 bytes
	TotalCells   int // 700 bytes
	Runs         int // runs in histories, 24 bytes
	Marks        int // runs of markers, dead letters and releases, about 24 bytes
	Stamps       int // runs of the stamps of settling deliveries, 56 bytes
	Bursts       int // 96 bytes
	SequenceRuns int // runs of sequence numbers, 24 bytes
}

func memoryLimitsFor(o Options) memoryLimits {
	l := memoryLimits{
		Usage: Usage{
			Ranges:       60_000,
			Cells:        16_000,
			TotalCells:   8_000,
			Runs:         2_500_000,
			Marks:        400_000,
			Stamps:       20_000,
			Bursts:       70_000,
			SequenceRuns: 200_000,
		},
		Outcomes:   60_000,
		partitions: 50_000,
		Members:    10_000,
		streams:    50_000,
		gaps:       1000,
	}

	if o.Window > 0 { // events come in the order of time
		l.Runs = 250_000
		l.Marks = 100_000
	}
	if o.KeepRecords {
		l.Ranges = math.MaxInt
		l.Outcomes = math.MaxInt
		l.Marks = math.MaxInt
		l.Runs = math.MaxInt
	}

	return l
}

// droppedCounts says what the limits have cost.
type droppedCounts struct {
	Events    int64 // events that were not applied
	Undecided int64 // records that were forgotten before the log said whether they came again
	lastAt    micros.Time
}

func (d *droppedCounts) add(at micros.Time, counter *int64, n int64) {
	*counter += n
	d.lastAt = max(d.lastAt, at)
}

func (p *Partition) countMarkersEndingsAndReleases() int {
	return p.markers.Len() + p.endings.Len() + p.released.Len()
}

// enforceMemoryLimits makes room. Each step halves what it shrinks, so its cost is constant for each event on average.
func (l *Ledger) enforceMemoryLimits() {
	if l.Used.Cells > l.Limits.Cells {
		l.widenIntervalsOfLargestSeries(l.memberSeriesByWidth(), &l.Used.Cells, &l.Limits.Cells)
	}
	if l.Used.TotalCells > l.Limits.TotalCells {
		l.widenIntervalsOfLargestSeries(l.topicSeriesByWidth(), &l.Used.TotalCells,
			&l.Limits.TotalCells)
	}
	if l.Used.Ranges > l.Limits.Ranges || len(l.deliveryEnds) > l.Limits.Outcomes {
		l.foldOldestIntoTotals(l.Used.Ranges/2, len(l.deliveryEnds)/2)
	}
	if l.Used.Runs > l.Limits.Runs {
		l.evictOldHistoryRanges()
	}

	if l.Used.Marks > l.Limits.Marks {
		l.evictOldMarkersEndingsAndReleases()
	}
	if l.Used.Stamps > l.Limits.Stamps+minStampsPerPartition*len(l.partitions) {
		l.mergeStampsToSaveMemory()
	}
	if l.Used.Bursts > l.Limits.Bursts+2*len(l.partitions) {
		l.mergeBurstsToSaveMemory()
	}
	if l.Used.SequenceRuns > l.Limits.SequenceRuns {
		l.evictOldSequenceNumbers()
	}
}

// memberSeriesByWidth groups the series of members by the interval width that they share.
func (l *Ledger) memberSeriesByWidth() map[*micros.Duration][]*Series {
	all := map[*micros.Duration][]*Series{}
	for _, m := range l.members {
		for _, s := range m.Series {
			all[&s.Topic.Width] = append(all[&s.Topic.Width], s)
		}
	}
	return all
}

func (l *Ledger) topicSeriesByWidth() map[*micros.Duration][]*Series {
	all := map[*micros.Duration][]*Series{}
	for _, g := range l.GroupsByName {
		for _, t := range g.Topics {
			all[&t.TotalWidth] = []*Series{&t.Total}
		}
	}
	return all
}

// evictOldHistoryRanges forgets the lower half of each history that is longer than the average.
func (l *Ledger) evictOldHistoryRanges() {
	l.foldOldestIntoTotals(l.Used.Ranges, len(l.deliveryEnds)) // while their histories are there
	average := l.Used.Runs / len(l.partitions)
	for _, p := range l.partitions {
		if p.History.Len() < max(average, 1) {
			continue
		}
		l.Used.Runs -= p.History.Len()
		p.historyEvictedBelow = max(p.historyEvictedBelow, p.History.DropLowerHalf())
		l.Used.Runs += p.History.Len()
	}
}

// evictOldMarkersEndingsAndReleases drops the lower half of long lists of markers, endings and releases.
func (l *Ledger) evictOldMarkersEndingsAndReleases() {
	l.foldOldestIntoTotals(l.Used.Ranges, len(l.deliveryEnds))
	average := l.Used.Marks / len(l.partitions)
	l.Used.Marks = 0
	for _, p := range l.partitions {
		if p.markers.Len() >= average/2 {
			p.marksEvictedBelow = max(p.marksEvictedBelow, p.markers.DropLowerHalf())
		}
		if p.endings.Len() >= average/2 {
			p.marksEvictedBelow = max(p.marksEvictedBelow, p.endings.DropLowerHalf())
		}
		if p.released.Len() >= average/2 {
			p.released.DropLowerHalf()
		}
		l.Used.Marks += p.countMarkersEndingsAndReleases()
	}
}

func (l *Ledger) mergeBurstsToSaveMemory() {
	average := l.Used.Bursts / len(l.partitions)
	l.Used.Bursts = 0
	for _, p := range l.partitions {
		if len(p.bursts) >= average {
			p.mergeBurstsAcrossShortPauses()
		}
		l.Used.Bursts += len(p.bursts)
	}
}

// minStampsPerPartition keeps the times before and after a reset apart, however many partitions there are.
const minStampsPerPartition = 16

// mergeStampsToSaveMemory halves the stamps of each kind and partition that has more than its share.
func (l *Ledger) mergeStampsToSaveMemory() {
	share := l.Used.Stamps / len(l.partitions) / 4
	l.Used.Stamps = 0
	for _, p := range l.partitions {
		for _, stamps := range []*stampMap{&p.accepts, &p.discards} {
			if l.Options.Window > 0 {
				stamps.evictBefore(l.end.Add(-2 * micros.FromDuration(l.Options.Window)))
			}
			for target := max(stamps.Len()/2, share); stamps.Len() > target; {
				stamps.mergeCloseStamps()
			}
			l.Used.Stamps += stamps.Len()
		}
	}
}

func (l *Ledger) evictOldSequenceNumbers() {
	l.Used.SequenceRuns = 0
	for _, s := range l.Streams {
		s.readSequences.DropLowerHalf()
		l.Used.SequenceRuns += s.readSequences.Len()
	}
}

// widenIntervalsOfLargestSeries doubles intervals until a quarter of the room is free. all has the series by the width
// that they share. Those with the most cells go first, so a large group takes no precision from a small one.
func (l *Ledger) widenIntervalsOfLargestSeries(all map[*micros.Duration][]*Series, used, limit *int) {
	const widest = 1 << 50 // 35 years
	for share := *limit; *used > *limit*3/4; share = share * 3 / 4 {
		if share == 0 { // wider intervals do not help against many series, and a window needs several
			*limit = max(*limit, 2**used)
			return
		}

		for width, sharing := range all {
			for countCells(sharing) > max(share, 2*len(sharing)) && *width < cmp.Or(l.periodWidth(), widest) {
				*width *= 2
				*used -= countCells(sharing)
				for _, s := range sharing {
					s.mergeCellsToWidth(*width)
				}
				*used += countCells(sharing)
			}
		}
	}
}

func countCells(all []*Series) (n int) {
	for _, s := range all {
		n += len(s.Cells)
	}
	return n
}

// evictCellsBefore drops the cells that end before a time, and returns their number.
func (s *Series) evictCellsBefore(from micros.Time, width micros.Duration) (cellsEvicted int) {
	before := len(s.Cells)
	s.Cells = slices.DeleteFunc(s.Cells, func(c Cell) bool { return c.Start.Add(width) <= from })
	return before - len(s.Cells)
}

func (s *Series) mergeCellsToWidth(width micros.Duration) {
	wider := s.Cells[:0] // in place, because a copy of all cells would set the peak of the memory
	for i := range s.Cells {
		c := &s.Cells[i]
		c.Start = c.Start.Truncate(width)
		if n := len(wider) - 1; n >= 0 && wider[n].Start == c.Start {
			wider[n].Add(c)
		} else {
			wider = append(wider, *c)
		}
	}

	s.Cells = wider
	if cap(wider) > 4*len(wider) { // a member that has left never fills the room again
		s.Cells = slices.Clone(wider)
	}
}

// lateAckGrace is how long after its end a delivery is kept if there is room, because its member may still acknowledge.
const lateAckGrace = 20 * micros.Second

// foldOldestIntoTotals replaces the oldest deliveries that have ended, and the oldest outcomes, with the totals of
// their classifications. Only their ranges are lost by that. Deliveries that are undecided go only if the others do not
// make enough room.
func (l *Ledger) foldOldestIntoTotals(rangeCount, outcomeCount int) {
	v := &View{ledgerState: &l.ledgerState, End: l.end, From: l.Since}
	v.Now = TimeOf(l.end)
	var decided, undecided []*Batch
	for _, m := range l.members {
		for _, b := range m.batches {
			if b.lastActivityTime().Add(lateAckGrace) < m.Origin.Last && b.countRecordsThatMayBeRedelivered() == 0 {
				decided = append(decided, b)
			} else {
				undecided = append(undecided, b)
			}
		}
	}

	chosen := selectOldestBatches(decided, rangeCount)
	left := l.Used.Ranges - countRanges(chosen)
	if excess := left - l.Limits.Ranges*3/4; excess > 0 {
		chosen = append(chosen, selectOldestBatches(undecided, excess)...)
	}

	classifications := deduplicateOutcomes(v.classifyDeliveries(chosen, l.deliveryEnds[:outcomeCount]))
	l.addOutcomesToTotals(l.totals, v.markReplayed(classifications))

	for _, item := range classifications {
		if item.kind == OutcomeArchived && item.cause != CauseEndNotLogged {
			stamp := newDeliveryStamp(item.member, item.at, item.deliveryCount)
			l.recordDiscard(item.partition, item.first, item.last, stamp)
		}
		for r := range item.partition.History.Within(item.first, item.last) {
			if item.kind == OutcomeRepeated {
				r.Value.totalled = true
				l.setHistory(item.partition, r)
			}
		}
	}

	l.deliveryEnds = slices.Delete(l.deliveryEnds, 0, outcomeCount)
	for _, b := range chosen {
		if n := b.countRecordsThatMayBeRedelivered(); n > 0 {
			l.Dropped.add(l.end, &l.Dropped.Undecided, n)
		}
		l.Used.Ranges -= len(b.ranges)
		b.ranges = nil
	}

	for _, m := range l.members {
		m.batches = slices.DeleteFunc(m.batches, func(b *Batch) bool { return b.ranges == nil })
	}
}

// countRecordsThatMayBeRedelivered returns the records of a batch of which a later event can still say that they came
// again.
func (b *Batch) countRecordsThatMayBeRedelivered() (records int64) {
	for i := range b.ranges {
		delivery := &b.ranges[i]
		status := delivery.lease.Status()
		wasReleased := status.Ended && delivery.hasAnyFlag(flagReleased)

		isDecided := delivery.hasAnyFlag(flagFinished) || status.Last || wasReleased
		if isDecided || status.Cause == story.InTransaction {
			continue
		}

		for r := range delivery.partition.History.Within(delivery.first, delivery.last) {
			if !r.Value.hasDeliveryAfter(delivery.deliveryCount) {
				records += r.Size()
			}
		}
	}

	return records
}

// selectOldestBatches returns the batches with the oldest last events, until they have rangeCount ranges.
func selectOldestBatches(batches []*Batch, rangeCount int) []*Batch {
	changed := make(map[*Batch]micros.Time, len(batches))
	for _, b := range batches {
		changed[b] = b.lastActivityTime()
	}
	slices.SortFunc(batches, func(a, b *Batch) int { return cmp.Compare(changed[a], changed[b]) })
	n := 0
	for ; n < len(batches) && rangeCount > 0; n++ {
		rangeCount -= len(batches[n].ranges)
	}
	return batches[:n:n]
}

// lastActivityTime returns the time of the last event of a batch, or the end of its lock if that is later.
func (b *Batch) lastActivityTime() (at micros.Time) {
	for i := range b.ranges {
		status := b.ranges[i].lease.Status()
		at = max(at, status.Changed)
		if !status.Ended {
			at = max(at, status.Until)
		}
	}
	return at
}

func countRanges(batches []*Batch) (n int) {
	for _, b := range batches {
		n += len(b.ranges)
	}
	return n
}
