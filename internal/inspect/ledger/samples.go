package ledger

import (
	"maps"
	"math"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Fault is a way in which a member can differ from its peers.
type Fault int

const (
	Releasing Fault = iota
	Rejecting
	Expiring
	Slowness // its sample has the accepted records, and the times of their batches
	FaultKinds
)

// These are no faults of a member, and have no samples of their own.
const (
	Unaccepted = FaultKinds + iota // counts all deliveries, whereas the samples of faults leave out retries
	Unconfirmed
	Throttled
	NewJobsFailing // counts the records that have ended, without the failed rounds of jobs
)

// Sample counts the deliveries that have ended, and the deliveries with a fault.
type Sample struct {
	Records    int64
	Faulty     int64
	AllBatches int64
	Batches    int64 // with faulty records
	// These sums over the batches show how much the faults cluster.
	FaultySquared, recordsSquared, faultyTimesRecords float64
	// time of the first delivery with the fault; 0 if there is none
	First micros.Time
	Pace  logTimeSums
}

// Add adds another sample.
func (s *Sample) Add(o *Sample) {
	s.Records += o.Records
	s.Faulty += o.Faulty
	s.AllBatches += o.AllBatches
	s.Batches += o.Batches
	s.FaultySquared += o.FaultySquared
	s.recordsSquared += o.recordsSquared
	s.faultyTimesRecords += o.faultyTimesRecords
	s.First = Earliest(s.First, o.First)
	s.Pace.add(&o.Pace, 1)
}

// Remove undoes Add.
func (s *Sample) Remove(o *Sample) {
	s.Records -= o.Records
	s.Faulty -= o.Faulty
	s.AllBatches -= o.AllBatches
	s.Batches -= o.Batches
	s.FaultySquared -= o.FaultySquared
	s.recordsSquared -= o.recordsSquared
	s.faultyTimesRecords -= o.faultyTimesRecords
	s.Pace.add(&o.Pace, -1)
}

// Rate returns the share of the records that have the fault.
func (s *Sample) Rate() float64 { return min(float64(s.Faulty)/float64(max(s.Records, 1)), 1) }

// logTimeSums has sums over batches of the logarithms of their times, in microseconds.
type logTimeSums struct {
	perBatch, PerRecord, perRecordSquared float64
}

func (s *logTimeSums) add(o *logTimeSums, sign float64) {
	s.perBatch += sign * o.perBatch
	s.PerRecord += sign * o.PerRecord
	s.perRecordSquared += sign * o.perRecordSquared
}

// MeanLog returns the logarithm of TimePerRecord.
func (s *Sample) MeanLog() float64 { return s.Pace.PerRecord / float64(max(s.Batches, 1)) }

// TimePerRecord returns a geometric mean, in microseconds.
func (s *Sample) TimePerRecord() float64 { return math.Exp(s.MeanLog()) }

// TimePerBatch returns a geometric mean, in microseconds.
func (s *Sample) TimePerBatch() float64 {
	return math.Exp(s.Pace.perBatch / float64(max(s.Batches, 1)))
}

// Variance returns the variance of the logarithms of the times for a record.
func (s *Sample) Variance() float64 {
	n := float64(s.Batches)
	return (s.Pace.perRecordSquared - n*s.MeanLog()*s.MeanLog()) / max(n-1, 1)
}

// Trials returns Kish's effective number of batches: a few large ones can decide a rate.
func (s *Sample) Trials() int64 {
	records := float64(s.Records)
	return int64(min(math.Ceil(records*records/max(s.recordsSquared, 1)), float64(s.AllBatches)))
}

// Dispersion returns the variance of the faults between batches, in units of what independent records would give. If
// all records have the fault, there is nothing to measure, and it returns unknown.
func (s *Sample) Dispersion(unknown float64) float64 {
	p := s.Rate()
	switch p {
	case 0:
		return 0
	case 1:
		return unknown
	}
	residuals := s.FaultySquared - 2*p*s.faultyTimesRecords + p*p*s.recordsSquared
	return residuals / (float64(s.Records) * p * (1 - p))
}

// SampleOf also serves the faults that have no sample of their own.
func (c *Cell) SampleOf(fault Fault) Sample {
	switch fault {
	case Unaccepted:
		// Only first deliveries are trials, because one bad record fails many times.
		return Sample{Faulty: c.Failed(), Records: c.Failed() + c.Accepted, AllBatches: c.Samples[Releasing].AllBatches}
	case Unconfirmed:
		return Sample{
			Faulty:     c.Unconfirmed,
			Records:    c.Unconfirmed + c.Accepted + c.Released + c.Rejected,
			Batches:    min(c.Unconfirmed, c.Batches),
			AllBatches: c.Batches,
		}
	case NewJobsFailing:
		failed := max(c.Rejected+c.LastReleased-c.FailedRounds, 0)
		return Sample{Faulty: failed, Records: failed + c.Accepted, AllBatches: min(c.Batches, failed+c.Accepted)}
	case Throttled:
		return Sample{Faulty: c.throttled, Records: c.Delivered, AllBatches: c.Batches}
	}

	return c.Samples[fault]
}

// Failed counts the deliveries that were released, rejected or left to expire.
func (c *Counts) Failed() int64 { return c.Released + c.Rejected + c.Expired }

// Work is the cells of a topic, or of some of its series, added up by interval, oldest first.
type Work struct {
	Topic     *Topic
	Partition *Partition // nil for the whole topic
	Series    []*Series
	Cells     []Cell
	Width     micros.Duration
}

// Work returns the total of the topic, without its series.
func (t *Topic) Work() *Work {
	return &Work{Topic: t, Cells: t.Total.Cells, Width: max(t.TotalWidth, micros.Second)}
}

// Without returns the work of the other series.
func (w *Work) Without(excluded func(*Series) bool) *Work {
	return NewWork(w.Topic, w.Partition, slices.DeleteFunc(slices.Clone(w.Series), excluded))
}

// SeriesByPartition divides the series.
func (w *Work) SeriesByPartition() map[*Partition][]*Series {
	all := map[*Partition][]*Series{}
	for _, s := range w.Series {
		all[s.Partition] = append(all[s.Partition], s)
	}
	return all
}

// NewWork sums up some series of a topic. p is nil unless the work is that of one partition.
func NewWork(t *Topic, p *Partition, series []*Series) *Work {
	w := &Work{Topic: t, Partition: p, Width: t.Width, Series: series}
	byStart := map[micros.Time]int{}
	for _, s := range series {
		for i := range s.Cells {
			byStart[s.Cells[i].Start] = 0
		}
	}

	w.Cells = make([]Cell, len(byStart))
	for i, start := range slices.Sorted(maps.Keys(byStart)) {
		w.Cells[i].Start = start
		byStart[start] = i
	}

	for _, s := range w.Series {
		for i := range s.Cells {
			w.Cells[byStart[s.Cells[i].Start]].Add(&s.Cells[i])
		}
	}
	return w
}

// SumCells adds up cells.
func SumCells(cells []Cell) (total Cell) {
	for i := range cells {
		total.Add(&cells[i])
	}
	return total
}

// SumStartingIn returns the sum of the intervals that begin in a span, with both ends.
func (w *Work) SumStartingIn(from, to micros.Time) Cell {
	first := sort.Search(len(w.Cells), func(i int) bool { return w.Cells[i].Start >= from })
	end := sort.Search(len(w.Cells), func(i int) bool { return w.Cells[i].Start > to })
	return SumCells(w.Cells[first:max(first, end)])
}

// SumOverlapping returns the sum of the intervals that overlap a time.
func (w *Work) SumOverlapping(from, to micros.Time) Cell {
	return w.SumStartingIn(from.Add(-w.Width).Add(1), to.Add(-1))
}

// During returns the sum of the intervals that overlap a span.
func (s *Series) During(span Span) Cell {
	if span.Ongoing {
		span.To = math.MaxInt64
	}
	return (&Work{Cells: s.Cells, Width: s.Topic.Width}).SumOverlapping(span.From, span.To)
}

// WorkOn returns the work on a topic, with its series.
func (v *View) WorkOn(t *Topic) *Work {
	w := t.Work()
	w.Series = v.Series[t]
	return w
}
