// Package timeline counts what happens to a share group over time, and draws no conclusions. Start with [Recorder],
// which produces a [Series].
package timeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// Measure is what a row counts.
type Measure struct {
	name      string
	aggregate aggregate
	order     int
}

type aggregate uint8

const (
	aggregateSum    aggregate = iota
	aggregateGauge            // a gauge, which is recorded as its changes
	aggregateMedian           // for durations in microseconds, which the rows show in milliseconds
	aggregateMax              // for durations, too
)

var measureCount int

func defineMeasure(name string, a aggregate) *Measure {
	measureCount++
	return &Measure{name: name, aggregate: a, order: measureCount}
}

// The measures, in the order of their rows.
var (
	Paused          = defineMeasure("paused, s", aggregateSum)
	Limited         = defineMeasure("limited, s", aggregateSum)
	Arrived         = defineMeasure("arrived", aggregateSum)
	Lag             = defineMeasure("lag", aggregateSum)
	InFlight        = defineMeasure("in flight", aggregateGauge)
	Delivered       = defineMeasure("delivered", aggregateSum)
	Redelivered     = defineMeasure("redelivered", aggregateSum)
	Batches         = defineMeasure("batches", aggregateSum)
	EmptyFetches    = defineMeasure("empty fetches", aggregateSum)
	Accepted        = defineMeasure("accepted", aggregateSum)
	Released        = defineMeasure("released", aggregateSum)
	Rejected        = defineMeasure("rejected", aggregateSum)
	Renewed         = defineMeasure("renewed", aggregateSum)
	Errors          = defineMeasure("error", aggregateSum)
	LockEnded       = defineMeasure("lock ended", aggregateSum)
	Late            = defineMeasure("acknowledged late", aggregateSum)
	LastDelivery    = defineMeasure("at delivery limit", aggregateSum)
	DeadLetters     = defineMeasure("dead letters", aggregateSum)
	Policy          = defineMeasure("policy", aggregateSum)
	NewMembers      = defineMeasure("new members", aggregateSum)
	MembersLeft     = defineMeasure("members left", aggregateSum)
	MedianHold      = defineMeasure("median hold, ms", aggregateMedian)
	LongestHold     = defineMeasure("longest hold, ms", aggregateMax)
	Lock            = defineMeasure("lock, ms", aggregateMax)
	MedianResponse  = defineMeasure("median answer, ms", aggregateMedian)
	LongestResponse = defineMeasure("longest answer, ms", aggregateMax)
	Throttled       = defineMeasure("throttled, ms", aggregateSum)
	Proxy           = defineMeasure("proxy", aggregateSum)
)

// The details of Lag.
const (
	LagNow       = "now"            // as the brokers tell it
	LagBeyondLog = "beyond the log" // the records behind the highest delivery
)

// The values of Subject.By.
const (
	ByPod       = "pod"
	ByPartition = "partition"
	ByBroker    = "broker"
)

// Subject is a pod, a partition or a broker. The zero value is the whole group.
type Subject struct {
	By                    string
	Proxy, ClientID, Host string
	Topic                 string // its id
	Partition, Broker     int32  // Broker is -1 if it is unknown
}

// Handle is a Subject that is cheap to compare.
type Handle = unique.Handle[Subject]

// Group is the subject of a row about the whole group.
var Group = unique.Make(Subject{})

// Key identifies a row.
type Key struct {
	Measure *Measure
	Detail  string // such as the name of an error
	Rule    string // for Policy: the rule that Detail names, if any
	Of      Handle
}

type cell struct {
	start         micros.Time
	value, events int64
	times         *Histogram // for a median
}

type row struct{ cells []cell }

// Budget bounds the memory of all Recorders that share it. Beyond the limit, new rows of a measure share one row.
type Budget struct{ used int }

const (
	// rowLimit is in rows of counts, of up to 35 cells. A row of medians takes as much as medianCost of those.
	rowLimit, medianCost, cellBuckets = 40_000, 16, 32
	minColumns, maxColumns            = 7, 14
	// detailReserve lets a new error keep its name, although the rows of healthy pods came first.
	detailReserve = 4000
)

func (m *Measure) memoryCost() int {
	if m.aggregate == aggregateMedian {
		return medianCost
	}
	return 1
}

// Recorder has the rows of one group, in intervals that grow with its log.
type Recorder struct {
	rows        map[Key]*row
	budget      *Budget // nil for the copy of Columns
	window      micros.Duration
	width       micros.Duration
	first, last micros.Time
}

// A Recorder with a window has short intervals while its log is young.
const (
	youngStep  = 10 * micros.Second
	windowStep = 30 * micros.Second
)

// WindowBoundaries returns all times at which a column of a Recorder with a window can begin, the latest first.
func WindowBoundaries(now time.Time, window time.Duration) (all []time.Time) {
	const short, long = time.Duration(youngStep) * time.Microsecond, time.Duration(windowStep) * time.Microsecond
	for at := now.Truncate(short); now.Sub(at) <= window+2*long; at = at.Add(-short) {
		if now.Sub(at) <= (minColumns+1)*long || at.Truncate(long).Equal(at) {
			all = append(all, at)
		}
	}
	return all
}

// New returns a Recorder. If window is not 0, it keeps only so much time.
func New(budget *Budget, window micros.Duration) *Recorder {
	r := &Recorder{rows: map[Key]*row{}, budget: budget, window: window, width: micros.Second}
	if window > 0 {
		r.width = youngStep
	}
	return r
}

// nextIntervalWidth returns the next width of the intervals. It is a multiple, and a round time.
func nextIntervalWidth(width micros.Duration) micros.Duration {
	for _, seconds := range [...]int64{5, 10, 30, 60, 300, 600, 1800, 3600, 3 * 3600} {
		if micros.Duration(seconds)*micros.Second > width {
			return micros.Duration(seconds) * micros.Second
		}
	}
	return 2 * width
}

// Add counts something, or records a duration for a maximum.
func (r *Recorder) Add(k Key, at micros.Time, value int64) {
	r.getOrAddCell(k, at).merge(k.Measure, &cell{value: value, events: 1})
}

// Observe records a duration for a median, count times.
func (r *Recorder) Observe(k Key, at micros.Time, value micros.Duration, count int64) {
	c := r.getOrAddCell(k, at)
	c.events++
	c.times.Add(value, count)
	c.times.reducePrecision(cellBuckets)
}

// Spread divides a count among the intervals of the time in which it was made.
func (r *Recorder) Spread(k Key, from, to micros.Time, count int64) {
	for from < to && count > 0 {
		end := min(from.Truncate(r.width).Add(r.width), to)
		share := int64(float64(count) * (float64(end.Sub(from)) / float64(to.Sub(from))))
		if share > 0 {
			r.Add(k, from, share)
		}
		count -= share
		from = end
	}

	if count > 0 {
		r.Add(k, to, count)
	}
}

// RaiseGauge adds to a gauge for some time.
func (r *Recorder) RaiseGauge(k Key, from, to micros.Time, value int64) {
	if from.Intervals(r.width) < to.Intervals(r.width) {
		r.Add(k, from, value)
		r.Add(k, to, -value)
	}
}

func (c *cell) merge(m *Measure, o *cell) {
	c.events += o.events
	switch {
	case o.times != nil:
		c.times.Merge(o.times)
		c.times.reducePrecision(cellBuckets)
	case m.aggregate == aggregateMax:
		c.value = max(c.value, o.value)
	default:
		c.value += o.value
	}
}

func (r *Recorder) getOrAddCell(k Key, at micros.Time) *cell {
	if r.budget != nil && (at > r.last || at < r.first) {
		r.extendTimeRange(at)
	}

	found := r.rows[k]
	if found == nil && r.budget != nil && r.budget.used >= rowLimit {
		if k.Of != Group {
			k.Of = unique.Make(Subject{By: k.Of.Value().By, Proxy: "(others)", Broker: -1})
		}
		if r.rows[k] == nil && r.budget.used >= rowLimit+detailReserve {
			k.Detail = "(others)"
			k.Rule = ""
		}
		found = r.rows[k]
	}

	if found == nil {
		found = new(row)
		k.Detail = strings.Clone(k.Detail)
		k.Rule = strings.Clone(k.Rule)
		r.rows[k] = found
		if r.budget != nil {
			r.budget.used += k.Measure.memoryCost()
		}
	}

	// a backlog can be much longer than the window
	if r.window > 0 && int64(len(found.cells)) > int64(r.window/r.width)+2 {
		found.cells = slices.Delete(found.cells, 0, 1)
	}
	return found.getOrAddCell(k.Measure, at.Truncate(r.width))
}

func (r *row) getOrAddCell(m *Measure, start micros.Time) *cell {
	if n := len(r.cells); n > 0 && r.cells[n-1].start == start {
		return &r.cells[n-1]
	}

	i, found := slices.BinarySearchFunc(r.cells, start, func(c cell, start micros.Time) int {
		return cmp.Compare(c.start, start)
	})
	if !found {
		r.cells = slices.Insert(r.cells, i, cell{start: start})
		if m.aggregate == aggregateMedian {
			r.cells[i].times = new(Histogram)
		}
	}
	return &r.cells[i]
}

func (r *Recorder) extendTimeRange(at micros.Time) {
	r.first = min(cmp.Or(r.first, at), at)
	r.last = max(r.last, at)
	for (r.window == 0 || r.width < windowStep) && (r.last.Sub(r.first))/minColumns >= nextIntervalWidth(r.width) {
		r.width = nextIntervalWidth(r.width)
		r.rows = r.resampledRows(r.width)
	}
}

func (r *Recorder) resampledRows(width micros.Duration) map[Key]*row {
	rows := make(map[Key]*row, len(r.rows))
	for k, narrow := range r.rows {
		wide := new(row)
		for _, c := range narrow.cells {
			wide.getOrAddCell(k.Measure, c.start.Truncate(width)).merge(k.Measure, &c)
		}
		rows[k] = wide
	}
	return rows
}

// EvictBefore drops what has ended before a time, and reports whether nothing is left.
func (r *Recorder) EvictBefore(before micros.Time) (empty bool) {
	maps.DeleteFunc(r.rows, func(k Key, w *row) bool {
		w.cells = slices.DeleteFunc(w.cells, func(c cell) bool { return c.start.Add(r.width) <= before })
		if len(w.cells) == 0 {
			r.budget.used -= k.Measure.memoryCost()
		}
		return len(w.cells) == 0
	})
	return len(r.rows) == 0
}

// Columns returns a copy with about a dozen intervals, to which more rows may be added, and the boundaries of those
// intervals. They begin with the first thing that was recorded, and not before from.
func (r *Recorder) Columns(from, to micros.Time) (table *Recorder, boundaries []micros.Time) {
	from = min(max(from, r.first), to)
	fits := func(step micros.Duration) bool { return to.Intervals(step)-from.Intervals(step) < maxColumns }
	step := r.width
	for !fits(2 * step) {
		step = nextIntervalWidth(step)
	}

	if !fits(step) {
		step *= 2
	}

	from = from.Truncate(step)
	for at := from; at <= to.Add(step); at = at.Add(step) {
		boundaries = append(boundaries, at)
	}

	table = &Recorder{rows: r.resampledRows(step), width: step, first: from, last: to}
	longest := map[*Measure]*Measure{MedianHold: LongestHold, MedianResponse: LongestResponse}
	for k, w := range r.rows {
		for _, c := range w.cells {
			if c.times != nil && k.Of.Value().By != ByPartition {
				table.Add(Key{Measure: longest[k.Measure], Of: k.Of}, c.start, int64(c.times.Quantile(1)))
			}
		}
	}
	return table, boundaries
}
