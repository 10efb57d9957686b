package findings

import (
	"maps"
	"math"
	"slices"
	"sort"
)

// work is the cells of a topic, or of some of its series, added up by interval, oldest first.
type work struct {
	topic     *topic
	partition *partition // nil for the whole topic
	series    []*series
	cells     []cell
	width     int64
}

func (t *topic) work() *work {
	return &work{topic: t, cells: t.total.cells, width: max(t.totalWidth, second)}
}

// without returns the work of the other series.
func (w *work) without(excluded func(*series) bool) *work {
	rest := &work{topic: w.topic, partition: w.partition, width: w.topic.width}
	byStart := map[int64]int{}
	for _, s := range w.series {
		if excluded(s) {
			continue
		}
		rest.series = append(rest.series, s)
		for i := range s.cells {
			byStart[s.cells[i].start] = 0
		}
	}
	rest.cells = make([]cell, len(byStart))
	for i, start := range slices.Sorted(maps.Keys(byStart)) {
		rest.cells[i].start = start
		byStart[start] = i
	}
	for _, s := range rest.series {
		for i := range s.cells {
			rest.cells[byStart[s.cells[i].start]].add(&s.cells[i])
		}
	}
	return rest
}

func sumCells(cells []cell) (total cell) {
	for i := range cells {
		total.add(&cells[i])
	}
	return total
}

// since returns the sum of the intervals that begin in a time, with both ends.
func (w *work) since(from, to int64) cell {
	first := sort.Search(len(w.cells), func(i int) bool { return w.cells[i].start >= from })
	end := sort.Search(len(w.cells), func(i int) bool { return w.cells[i].start > to })
	return sumCells(w.cells[first:max(first, end)])
}

// between returns the sum of the intervals that overlap a time.
func (w *work) between(from, to int64) cell { return w.since(from-w.width+1, to-1) }

func (s *series) during(time span) cell {
	if time.ongoing {
		time.to = math.MaxInt64
	}
	return (&work{cells: s.cells, width: s.topic.width}).between(time.from, time.to)
}

// These are no faults of a member, and have no samples of their own.
const (
	unaccepted = faultKinds + iota // of all deliveries, where the samples of faults leave out retries
	unconfirmed
	throttled
)

func (c *cell) sampleOf(f fault) sample {
	switch f {
	case unaccepted:
		// Only first deliveries are trials, because one bad record fails many times.
		return sample{faulty: c.failed(), records: c.failed() + c.Accepted, allBatches: c.samples[releasing].allBatches}
	case unconfirmed:
		return sample{faulty: c.unconfirmed, records: c.unconfirmed + c.Accepted + c.Released + c.Rejected, batches: min(c.unconfirmed, c.batches), allBatches: c.batches}
	case throttled:
		return sample{faulty: c.throttled, records: c.Delivered, allBatches: c.batches}
	}
	return c.samples[f]
}

func (c *Counts) failed() int64 { return c.Released + c.Rejected + c.Expired }

func (w *work) strata(f fault) (all []stratum) {
	if total := sumCells(w.cells); f != slowness && total.sampleOf(f).faulty == 0 {
		return nil
	}
	for i := range w.cells {
		c := &w.cells[i]
		if s := c.sampleOf(f); s.records > 0 || s.allBatches > 0 {
			all = append(all, stratum{start: c.start, end: c.start + w.width, own: s})
		}
	}
	return all
}

// mayHideEpisode reports whether the intervals of a topic are too long for the rules, and one has more failures than chance
// explains, or holds that are far longer than the usual one.
func (v *view) mayHideEpisode(t *topic, row *Topic) bool {
	if t.width <= lasting && t.totalWidth <= lasting || !v.hasWork(t) {
		return false
	}
	total := t.total.sum()
	variance := max(total.samples[slowness].variance(), minSpread*minSpread)
	wait := float64(v.series[t][0].member.library.ackDelay(v.hasSeveralBrokers(t)))
	for _, s := range append([]*series{&t.total}, v.series[t]...) {
		whole := s.sum()
		enough := 2 * enoughEvidence(len(s.cells)*len(v.series[t])) // records do not fail independently
		for i := range s.cells {
			c := &s.cells[i]
			for f := range slowness {
				own, other := c.samples[f], whole.samples[f]
				other.remove(&own)
				differs := own.faulty >= enoughRecords && own.rate() > 2*other.rate()
				if differs && rateEvidence(own.rate(), own.records, other.rate(), other.records) >= enough {
					return true
				}
			}
			own, other := c.samples[slowness], whole.samples[slowness]
			other.remove(&own)
			// A short episode widens the spread of its own interval, so that of the topic counts.
			excess := max(own.meanLog()-other.meanLog(), 0)
			differs := min(own.batches, other.batches) >= minFaultyBatches && excess*excess*float64(own.batches)/variance/2 >= enough
			if differs && row.Hold.MaxMs*1000 > minSlowdown*other.timePerBatch()+wait {
				return true
			}
		}
	}
	return false
}

// timeline divides the period of the report into equal parts.
func (v *view) timeline(t *topic) (line Timeline) {
	from := max(v.begin, v.from)
	length := max(v.now-from, 1)
	part := func(at int64) int64 { return min(max(at-from, 0)*TimelineParts/length, TimelineParts-1) }
	for i := range t.total.cells {
		c := &t.total.cells[i]
		line.Accepted[part(c.start)] += c.Accepted
		line.Failed[part(c.start)] += c.failed() + c.unconfirmed
	}
	return line
}
