package findings

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// limits bound what an Analyzer keeps. A healthy log in the order of time stays far below all but that of the cells.
type limits struct {
	usage
	outcomes                           int
	partitions, members, streams, gaps int
}

// usage counts the things whose number grows with the lines.
type usage struct {
	parts      int // about 350 bytes each, with their batch
	cells      int // 550 bytes
	totalCells int // likewise
	runs       int // of histories, 24 bytes
	marks      int // runs of markers, letters and releases, about 24 bytes
	bursts     int // 264 bytes
	numbers    int // runs of line numbers, 24 bytes
}

func limitsFor(o Options) limits {
	l := limits{
		usage:    usage{parts: 60_000, cells: 16_000, totalCells: 8_000, runs: 2_500_000, marks: 400_000, bursts: 20_000, numbers: 200_000},
		outcomes: 60_000, partitions: 50_000, members: 10_000, streams: 50_000, gaps: 1000,
	}
	if o.Window > 0 { // lines come in the order of time
		l.runs = 250_000
		l.marks = 100_000
	}
	if o.KeepRecords {
		l.parts = math.MaxInt
		l.outcomes = math.MaxInt
		l.marks = math.MaxInt
		l.runs = math.MaxInt
	}
	return l
}

// dropped says what the limits have cost.
type dropped struct {
	lines     int64 // that were not applied
	undecided int64 // records that were forgotten before the log said whether they came again
	last      int64 // time
}

func (d *dropped) add(at int64, counter *int64, n int64) {
	*counter += n
	d.last = max(d.last, at)
}

func (v *view) droppedFinding() []Finding {
	f := Finding{
		Group: v.options.Group, Basis: Seen, span: span{ongoing: true},
		Text:   "The log has more than the analysis keeps in memory, so findings may be missing.",
		Advice: "Choose a group, a topic or a shorter time.",
	}
	if n := v.dropped.lines; n > 0 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("%s of further partitions, members or proxies were left out.", count(n, "line")))
	}
	if n := v.dropped.undecided; n > 0 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("%s were forgotten before the log showed whether they were redelivered.", count(n, "record")))
	}
	if f.Evidence == nil {
		return nil
	}
	return []Finding{f}
}

func (p *partition) marks() int { return p.markers.Len() + p.letters.Len() + p.released.Len() }

// enforceLimits makes room. Each step halves what it shrinks, so its cost is constant for each line on average.
func (a *Analyzer) enforceLimits() {
	if a.used.cells > a.limits.cells {
		all := map[*int64][]*series{}
		for _, m := range a.members {
			for _, s := range m.series {
				all[&s.topic.width] = append(all[&s.topic.width], s)
			}
		}
		a.widenLargest(all, &a.used.cells, &a.limits.cells)
	}
	if a.used.totalCells > a.limits.totalCells {
		all := map[*int64][]*series{}
		for _, g := range a.groups {
			for _, t := range g.topics {
				all[&t.totalWidth] = []*series{&t.total}
			}
		}
		a.widenLargest(all, &a.used.totalCells, &a.limits.totalCells)
	}
	if a.used.parts > a.limits.parts || len(a.outcomes) > a.limits.outcomes {
		a.total(a.used.parts/2, len(a.outcomes)/2)
	}
	if a.used.runs > a.limits.runs {
		a.total(a.used.parts, len(a.outcomes)) // while their histories are there
		average := a.used.runs / len(a.partitions)
		for _, p := range a.partitions {
			if p.history.Len() < max(average, 1) {
				continue
			}
			a.used.runs -= p.history.Len()
			p.forgottenBelow = max(p.forgottenBelow, p.history.DropLowerHalf())
			a.used.runs += p.history.Len()
		}
	}
	if a.used.marks > a.limits.marks {
		a.total(a.used.parts, len(a.outcomes))
		average := a.used.marks / len(a.partitions)
		a.used.marks = 0
		for _, p := range a.partitions {
			if p.markers.Len() >= average/2 {
				p.unmarkedBelow = max(p.unmarkedBelow, p.markers.DropLowerHalf())
			}
			if p.letters.Len() >= average/2 {
				p.unmarkedBelow = max(p.unmarkedBelow, p.letters.DropLowerHalf())
			}
			if p.released.Len() >= average/2 {
				p.released.DropLowerHalf()
			}
			a.used.marks += p.marks()
		}
	}
	if a.used.bursts > a.limits.bursts+2*len(a.partitions) {
		average := a.used.bursts / len(a.partitions)
		a.used.bursts = 0
		for _, p := range a.partitions {
			if len(p.bursts) >= average {
				p.forgetShortPauses()
			}
			a.used.bursts += len(p.bursts)
		}
	}
	if a.used.numbers > a.limits.numbers {
		a.used.numbers = 0
		for _, s := range a.streams {
			s.read.DropLowerHalf()
			a.used.numbers += s.read.Len()
		}
	}
}

// widenLargest doubles intervals until a quarter of the room is free. all has the series by the width that they share. Those
// with the most cells go first, so a large group takes no precision from a small one.
func (a *Analyzer) widenLargest(all map[*int64][]*series, used, limit *int) {
	const widest = 1 << 50 // 35 years
	for share := *limit; *used > *limit*3/4; share = share * 3 / 4 {
		if share == 0 { // wider intervals do not help against many series, and a window needs several
			*limit = max(*limit, 2**used)
			return
		}
		for width, sharing := range all {
			for cellsOf(sharing) > max(share, 2*len(sharing)) && *width < cmp.Or(a.periodWidth(), widest) {
				*width *= 2
				*used -= cellsOf(sharing)
				for _, s := range sharing {
					s.widen(*width)
				}
				*used += cellsOf(sharing)
			}
		}
	}
}

func cellsOf(all []*series) (n int) {
	for _, s := range all {
		n += len(s.cells)
	}
	return n
}

// forget drops the cells that end before a time, and returns their number.
func (s *series) forget(from, width int64) int {
	before := len(s.cells)
	s.cells = slices.DeleteFunc(s.cells, func(c cell) bool { return c.start+width <= from })
	return before - len(s.cells)
}

func (s *series) widen(width int64) {
	wider := s.cells[:0] // in place, because a copy of all cells would set the peak of the memory
	for i := range s.cells {
		c := &s.cells[i]
		c.start -= c.start % width
		if n := len(wider) - 1; n >= 0 && wider[n].start == c.start {
			wider[n].add(c)
		} else {
			wider = append(wider, *c)
		}
	}
	s.cells = wider
	if cap(wider) > 4*len(wider) { // a member that has left never fills the room again
		s.cells = slices.Clone(wider)
	}
}

// lateAckWithin is how long after its end a delivery is kept if there is room, because its member may still acknowledge.
const lateAckWithin = 20_000_000

// total replaces the oldest deliveries that have ended, and the oldest outcomes, with the totals of their verdicts. Only
// their ranges are lost by that. Deliveries that are undecided go only if the others do not make enough room.
func (a *Analyzer) total(parts, outcomes int) {
	v := &view{Analyzer: a, now: a.end, from: a.since}
	v.Now = timeOf(a.end)
	var decided, undecided []*batch
	for _, m := range a.members {
		for _, b := range m.batches {
			if b.changed()+lateAckWithin < m.origin.last && b.undecided() == 0 {
				decided = append(decided, b)
			} else {
				undecided = append(undecided, b)
			}
		}
	}
	chosen := oldest(decided, parts)
	left := a.used.parts - partsOf(chosen)
	if excess := left - a.limits.parts*3/4; excess > 0 {
		chosen = append(chosen, oldest(undecided, excess)...)
	}

	verdicts := v.verdicts(chosen, a.outcomes[:outcomes])
	a.addVerdicts(a.totals, verdicts)
	for _, one := range verdicts {
		if one.kind == givenUp {
			a.noteLetters(one.partition, letterMissing, one.first, one.last, one.at)
		}
		for r := range one.partition.history.Within(one.first, one.last) {
			if one.kind == Repeated {
				r.Value.totalled = true
				a.setHistory(one.partition, r)
			}
		}
	}
	a.outcomes = slices.Delete(a.outcomes, 0, outcomes)
	for _, b := range chosen {
		if n := b.undecided(); n > 0 {
			a.dropped.add(a.end, &a.dropped.undecided, n)
		}
		a.used.parts -= len(b.parts)
		b.parts = nil
	}
	for _, m := range a.members {
		m.batches = slices.DeleteFunc(m.batches, func(b *batch) bool { return b.parts == nil })
	}
}

// undecided returns the records of a batch of which a later line can still say that they came again.
func (b *batch) undecided() (records int64) {
	for i := range b.parts {
		d := &b.parts[i]
		status := d.lease.Status()
		if d.is(finished) || status.Last || status.Ended && d.is(released) || status.Cause == story.InTransaction {
			continue
		}
		for r := range d.partition.history.Within(d.first, d.last) {
			if !r.Value.follows(d.count) {
				records += r.Size()
			}
		}
	}
	return records
}

// oldest returns the batches with the oldest last lines, until they have this many parts.
func oldest(batches []*batch, parts int) []*batch {
	changed := make(map[*batch]int64, len(batches))
	for _, b := range batches {
		changed[b] = b.changed()
	}
	slices.SortFunc(batches, func(a, b *batch) int { return cmp.Compare(changed[a], changed[b]) })
	n := 0
	for ; n < len(batches) && parts > 0; n++ {
		parts -= len(batches[n].parts)
	}
	return batches[:n:n]
}

// changed returns the time of the last event of a batch, or the end of its lock if that is later.
func (b *batch) changed() (at int64) {
	for i := range b.parts {
		status := b.parts[i].lease.Status()
		at = max(at, status.Changed)
		if !status.Ended {
			at = max(at, status.Until)
		}
	}
	return at
}

func partsOf(batches []*batch) (n int) {
	for _, b := range batches {
		n += len(b.parts)
	}
	return n
}

// forgetBefore drops what has left the window.
func (a *Analyzer) forgetBefore(from int64) {
	oldPeriod := func(p *period) bool { return p.start+a.periodWidth() <= from }
	a.outcomes = slices.DeleteFunc(a.outcomes, func(o outcome) bool { return o.at < from })
	a.gaps = slices.DeleteFunc(a.gaps, func(gap coverage.Gap) bool { return gap.To.UnixMicro() < from })
	maps.DeleteFunc(a.totals, func(key totalKey, _ *total) bool { return key.period+a.periodWidth() <= from })
	if a.dropped.last < from {
		a.dropped = dropped{}
	}

	clients, streams, topics := map[*client]bool{}, map[*stream]bool{}, map[*topic]bool{}
	partitions, proxies := map[*partition]bool{}, map[string]bool{}
	for key, m := range a.members {
		a.forgetOf(m, from)
		if m.lastSeen < from && len(m.batches) == 0 && len(m.series) == 0 {
			delete(a.members, key)
			continue
		}
		clients[m.client] = true
		streams[m.origin] = true
		proxies[m.client.proxy] = true
		for _, s := range m.series {
			partitions[s.partition] = true
		}
		for _, b := range m.batches {
			for i := range b.parts {
				partitions[b.parts[i].partition] = true
			}
		}
	}
	maps.DeleteFunc(a.clients, func(_ clientKey, c *client) bool {
		c.periods = slices.DeleteFunc(c.periods, oldPeriod)
		return !clients[c]
	})
	for id, s := range a.streams {
		if s.last < from && !streams[s] {
			a.used.numbers -= s.read.Len()
			delete(a.streams, id)
		}
	}
	for key, p := range a.partitions {
		if p.lastLine+a.periodWidth() >= from || partitions[p] {
			topics[p.topic] = true
			a.forgetBursts(p, from-a.options.Window.Microseconds())
			continue
		}
		a.used.runs -= p.history.Len()
		a.used.marks -= p.marks()
		a.used.bursts -= len(p.bursts)
		delete(a.partitions, key)
	}
	maps.DeleteFunc(a.groups, func(_ string, g *group) bool {
		maps.DeleteFunc(g.topics, func(_ string, t *topic) bool {
			t.periods = slices.DeleteFunc(t.periods, oldPeriod)
			t.late = slices.DeleteFunc(t.late, func(b *lateBatch) bool { return b.acquired+b.hold < from })
			maps.DeleteFunc(t.spools, func(proxy string, s spool) bool { return max(s.spooledAt, s.producedAt) < from && !proxies[proxy] })
			maps.DeleteFunc(t.ongoing, func(_ changeKey, c change) bool { return c.to < from })
			a.used.totalCells -= t.total.forget(from, t.totalWidth)
			if !topics[t] {
				a.used.totalCells -= len(t.total.cells)
			}
			// A burst, or a backlog that was longer than the window, must not leave the intervals wide for ever. Old cells stay
			// as they are, because a wide interval begins where a narrow one does.
			if a.used.cells < a.limits.cells/4 {
				t.width = max(t.width/2, second)
			}
			if a.used.totalCells < a.limits.totalCells/4 {
				t.totalWidth = max(t.totalWidth/2, second)
			}
			return !topics[t]
		})
		return len(g.topics) == 0
	})
}

// forgetBursts keeps the burst before a time, because it tells when a pause began, and what was usual.
func (a *Analyzer) forgetBursts(p *partition, from int64) {
	old := max(p.burstsUpTo(from)-1, 0)
	p.bursts = slices.Delete(p.bursts, 0, old)
	a.used.bursts -= old
	if len(p.bursts) == 1 {
		p.usualPause = 0
	}
}

func (a *Analyzer) forgetOf(m *member, from int64) {
	maps.DeleteFunc(m.latestAcks, func(_ *partition, ack sessionAck) bool { return ack.at < from })
	m.batches = slices.DeleteFunc(m.batches, func(b *batch) bool {
		if b.changed() >= from {
			return false
		}
		a.used.parts -= len(b.parts)
		return true
	})
	m.series = slices.DeleteFunc(m.series, func(s *series) bool {
		a.used.cells -= s.forget(from, s.topic.width)
		return len(s.cells) == 0
	})
}
