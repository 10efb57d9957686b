package ledger

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// memoryLimits bound what a Ledger keeps. A healthy log in the order of time reaches only the limit of the cells.
type limits struct {
	Usage
	Outcomes                           int
	partitions, Members, streams, gaps int
}

// Usage counts the things whose number grows with the events.
type Usage struct {
	Parts      int // about 350 bytes each, with their batch
	Cells      int // 700 bytes
	TotalCells int // 700 bytes
	Runs       int // runs in histories, 24 bytes
	Marks      int // runs of markers, dead letters and releases, about 24 bytes
	Bursts     int // 72 bytes
	Numbers    int // runs of sequence numbers, 24 bytes
}

func limitsFor(o Options) limits {
	l := limits{
		Usage:    Usage{Parts: 60_000, Cells: 16_000, TotalCells: 8_000, Runs: 2_500_000, Marks: 400_000, Bursts: 70_000, Numbers: 200_000},
		Outcomes: 60_000, partitions: 50_000, Members: 10_000, streams: 50_000, gaps: 1000,
	}
	if o.Window > 0 { // events come in the order of time
		l.Runs = 250_000
		l.Marks = 100_000
	}
	if o.KeepRecords {
		l.Parts = math.MaxInt
		l.Outcomes = math.MaxInt
		l.Marks = math.MaxInt
		l.Runs = math.MaxInt
	}
	return l
}

// dropped says what the limits have cost.
type dropped struct {
	Lines     int64 // events that were not applied
	Undecided int64 // records that were forgotten before the log said whether they came again
	last      int64
}

func (d *dropped) add(at int64, counter *int64, n int64) {
	*counter += n
	d.last = max(d.last, at)
}

func (p *Partition) marks() int { return p.markers.Len() + p.ends.Len() + p.released.Len() }

// enforceLimits makes room. Each step halves what it shrinks, so its cost is constant for each event on average.
func (a *Ledger) enforceLimits() {
	if a.Used.Cells > a.Limits.Cells {
		a.widenLargest(a.seriesOfMembers(), &a.Used.Cells, &a.Limits.Cells)
	}
	if a.Used.TotalCells > a.Limits.TotalCells {
		a.widenLargest(a.seriesOfTopics(), &a.Used.TotalCells, &a.Limits.TotalCells)
	}
	if a.Used.Parts > a.Limits.Parts || len(a.outcomes) > a.Limits.Outcomes {
		a.total(a.Used.Parts/2, len(a.outcomes)/2)
	}
	if a.Used.Runs > a.Limits.Runs {
		a.shortenHistories()
	}
	if a.Used.Marks > a.Limits.Marks {
		a.shortenMarks()
	}
	if a.Used.Bursts > a.Limits.Bursts+2*len(a.partitions) {
		a.joinBursts()
	}
	if a.Used.Numbers > a.Limits.Numbers {
		a.shortenLineNumbers()
	}
}

// memberSeriesByWidth groups the series of members by the interval width that they share.
func (a *Ledger) seriesOfMembers() map[*int64][]*Series {
	all := map[*int64][]*Series{}
	for _, m := range a.members {
		for _, s := range m.Series {
			all[&s.Topic.Width] = append(all[&s.Topic.Width], s)
		}
	}
	return all
}

func (a *Ledger) seriesOfTopics() map[*int64][]*Series {
	all := map[*int64][]*Series{}
	for _, g := range a.GroupsByName {
		for _, t := range g.Topics {
			all[&t.TotalWidth] = []*Series{&t.Total}
		}
	}
	return all
}

// shortenHistories forgets the lower half of each history that is longer than the average.
func (a *Ledger) shortenHistories() {
	a.total(a.Used.Parts, len(a.outcomes)) // while their histories are there
	average := a.Used.Runs / len(a.partitions)
	for _, p := range a.partitions {
		if p.History.Len() < max(average, 1) {
			continue
		}
		a.Used.Runs -= p.History.Len()
		p.forgottenBelow = max(p.forgottenBelow, p.History.DropLowerHalf())
		a.Used.Runs += p.History.Len()
	}
}

// evictOldMarks drops the lower half of long lists of markers, endings and releases.
func (a *Ledger) shortenMarks() {
	a.total(a.Used.Parts, len(a.outcomes))
	average := a.Used.Marks / len(a.partitions)
	a.Used.Marks = 0
	for _, p := range a.partitions {
		if p.markers.Len() >= average/2 {
			p.unmarkedBelow = max(p.unmarkedBelow, p.markers.DropLowerHalf())
		}
		if p.ends.Len() >= average/2 {
			p.unmarkedBelow = max(p.unmarkedBelow, p.ends.DropLowerHalf())
		}
		if p.released.Len() >= average/2 {
			p.released.DropLowerHalf()
		}
		a.Used.Marks += p.marks()
	}
}

func (a *Ledger) joinBursts() {
	average := a.Used.Bursts / len(a.partitions)
	a.Used.Bursts = 0
	for _, p := range a.partitions {
		if len(p.bursts) >= average {
			p.forgetShortPauses()
		}
		a.Used.Bursts += len(p.bursts)
	}
}

func (a *Ledger) shortenLineNumbers() {
	a.Used.Numbers = 0
	for _, s := range a.Streams {
		s.read.DropLowerHalf()
		a.Used.Numbers += s.read.Len()
	}
}

// widenLargest doubles intervals until a quarter of the room is free. all has the series by the width that they share. Those
// with the most cells go first, so a large group takes no precision from a small one.
func (a *Ledger) widenLargest(all map[*int64][]*Series, used, limit *int) {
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

func cellsOf(all []*Series) (n int) {
	for _, s := range all {
		n += len(s.Cells)
	}
	return n
}

// forget drops the cells that end before a time, and returns their number.
func (s *Series) forget(from, width int64) int {
	before := len(s.Cells)
	s.Cells = slices.DeleteFunc(s.Cells, func(c Cell) bool { return c.Start+width <= from })
	return before - len(s.Cells)
}

func (s *Series) widen(width int64) {
	wider := s.Cells[:0] // in place, because a copy of all cells would set the peak of the memory
	for i := range s.Cells {
		c := &s.Cells[i]
		c.Start -= c.Start % width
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

// lateAckWithin is how long after its end a delivery is kept if there is room, because its member may still acknowledge.
const lateAckWithin = 20 * Second

// total replaces the oldest deliveries that have ended, and the oldest outcomes, with the totals of their classifications. Only
// their ranges are lost by that. Deliveries that are undecided go only if the others do not make enough room.
func (a *Ledger) total(parts, outcomes int) {
	v := &View{facts: &a.facts, End: a.end, From: a.Since}
	v.Now = TimeOf(a.end)
	var decided, undecided []*Batch
	for _, m := range a.members {
		for _, b := range m.batches {
			if b.changed()+lateAckWithin < m.Origin.Last && b.undecided() == 0 {
				decided = append(decided, b)
			} else {
				undecided = append(undecided, b)
			}
		}
	}
	chosen := oldest(decided, parts)
	left := a.Used.Parts - partsOf(chosen)
	if excess := left - a.Limits.Parts*3/4; excess > 0 {
		chosen = append(chosen, oldest(undecided, excess)...)
	}

	a.orderEndings()
	verdicts := v.verdicts(chosen, a.outcomes[:outcomes])
	a.addVerdicts(a.totals, v.markReplayed(verdicts))
	for _, one := range verdicts {
		if one.kind == FateGivenUp && one.cause != CauseEndNotLogged {
			a.noteDiscarded(one.partition, one.first, one.last, one.at)
		}
		for r := range one.partition.History.Within(one.first, one.last) {
			if one.kind == FateRepeated {
				r.Value.totalled = true
				a.setHistory(one.partition, r)
			}
		}
	}
	a.outcomes = slices.Delete(a.outcomes, 0, outcomes)
	for _, b := range chosen {
		if n := b.undecided(); n > 0 {
			a.Dropped.add(a.end, &a.Dropped.Undecided, n)
		}
		a.Used.Parts -= len(b.parts)
		b.parts = nil
	}
	for _, m := range a.members {
		m.batches = slices.DeleteFunc(m.batches, func(b *Batch) bool { return b.parts == nil })
	}
}

// undecided returns the records of a batch of which a later event can still say that they came again.
func (b *Batch) undecided() (records int64) {
	for i := range b.parts {
		d := &b.parts[i]
		status := d.lease.Status()
		wasReleased := status.Ended && d.is(released)
		isDecided := d.is(finished) || status.Last || wasReleased
		if isDecided || status.Cause == story.InTransaction {
			continue
		}
		for r := range d.partition.History.Within(d.first, d.last) {
			if !r.Value.follows(d.count) {
				records += r.Size()
			}
		}
	}
	return records
}

// oldest returns the batches with the oldest last events, until they have rangeCount ranges.
func oldest(batches []*Batch, parts int) []*Batch {
	changed := make(map[*Batch]int64, len(batches))
	for _, b := range batches {
		changed[b] = b.changed()
	}
	slices.SortFunc(batches, func(a, b *Batch) int { return cmp.Compare(changed[a], changed[b]) })
	n := 0
	for ; n < len(batches) && parts > 0; n++ {
		parts -= len(batches[n].parts)
	}
	return batches[:n:n]
}

// changed returns the time of the last event of a batch, or the end of its lock if that is later.
func (b *Batch) changed() (at int64) {
	for i := range b.parts {
		status := b.parts[i].lease.Status()
		at = max(at, status.Changed)
		if !status.Ended {
			at = max(at, status.Until)
		}
	}
	return at
}

func partsOf(batches []*Batch) (n int) {
	for _, b := range batches {
		n += len(b.parts)
	}
	return n
}

// forgetBefore drops what has left the window.
func (a *Ledger) forgetBefore(from int64) {
	oldPeriod := func(p *period) bool { return p.start+a.periodWidth() <= from }
	a.outcomes = slices.DeleteFunc(a.outcomes, func(o outcome) bool { return o.at < from })
	a.Gaps = slices.DeleteFunc(a.Gaps, func(gap coverage.Gap) bool { return gap.To.UnixMicro() < from })
	maps.DeleteFunc(a.totals, func(key totalKey, _ *Total) bool { return key.period+a.periodWidth() <= from })
	a.limitReports.Forget(from, func(id string) bool { return a.Streams[id] == nil || a.Streams[id].Stopped || a.Streams[id].Killed })
	a.strays.forgetBefore(from)
	maps.DeleteFunc(a.unanswered, func(_ string, all coverage.Unanswered) bool { return all[len(all)-1].To.UnixMicro() < from })
	if a.Dropped.last < from {
		a.Dropped = dropped{}
	}

	clients := map[*Client]bool{}
	streams := map[*Stream]bool{}
	topics := map[*Topic]bool{}
	partitions := map[*Partition]bool{}
	proxies := map[string]bool{}
	for key, m := range a.members {
		a.forgetOf(m, from)
		if m.LastSeen < from && len(m.batches) == 0 && len(m.Series) == 0 {
			delete(a.members, key)
			a.strays.forgetReceiver(m)
			continue
		}
		clients[m.Client] = true
		streams[m.Origin] = true
		proxies[m.Client.Proxy] = true
		for _, s := range m.Series {
			partitions[s.Partition] = true
		}
		for _, b := range m.batches {
			for i := range b.parts {
				partitions[b.parts[i].partition] = true
			}
		}
	}
	maps.DeleteFunc(a.clients, func(_ ClientKey, c *Client) bool {
		c.Periods = slices.DeleteFunc(c.Periods, oldPeriod)
		return !clients[c]
	})
	withLetters := a.keepLetters(from)
	for id, s := range a.Streams {
		s.served.forgetBefore(from)
		s.waited.forgetBefore(from - 2*Minute) // a member waits for up to a minute beyond its last event
		if s.Last < from && !streams[s] && !withLetters[s] {
			a.Used.Numbers -= s.read.Len()
			delete(a.Streams, id)
		}
	}
	for key, p := range a.partitions {
		if p.lastLine+a.periodWidth() >= from || partitions[p] {
			topics[p.Topic] = true
			a.forgetBursts(p, from-a.Options.Window.Microseconds())
			continue
		}
		a.Used.Runs -= p.History.Len()
		a.Used.Marks -= p.marks()
		a.Used.Bursts -= len(p.bursts)
		delete(a.partitions, key)
	}
	maps.DeleteFunc(a.GroupsByName, func(_ string, g *group) bool {
		maps.DeleteFunc(g.Topics, func(_ string, t *Topic) bool {
			t.Periods = slices.DeleteFunc(t.Periods, oldPeriod)
			t.Late = slices.DeleteFunc(t.Late, func(b *LateBatch) bool { return b.Acquired+b.Hold < from })
			maps.DeleteFunc(t.spools, func(proxy string, s spool) bool { return max(s.spooledAt, s.producedAt) < from && !proxies[proxy] })
			a.Used.TotalCells -= t.Total.forget(from, t.TotalWidth)
			if !topics[t] {
				a.Used.TotalCells -= len(t.Total.Cells)
			}
			// A burst, or a backlog that was longer than the window, must not leave the intervals wide for ever. Old cells stay
			// as they are, because a wide interval begins where a narrow one does.
			if a.Used.Cells < a.Limits.Cells/4 {
				t.Width = max(t.Width/2, Second)
			}
			if a.Used.TotalCells < a.Limits.TotalCells/4 {
				t.TotalWidth = max(t.TotalWidth/2, Second)
			}
			return !topics[t]
		})
		return len(g.Topics) == 0
	})
	maps.DeleteFunc(a.Activities, func(group string, of *activity) bool {
		isOld := func(_ string, at int64) bool { return at < from }
		maps.DeleteFunc(of.proxies, isOld)
		maps.DeleteFunc(of.fetched, isOld)
		return of.Forget(from) && a.GroupsByName[group] == nil
	})
	oldRefusals := func(_ refusalKey, r *Refusals) bool { return r.To < from }
	maps.DeleteFunc(a.refusals, oldRefusals)
	maps.DeleteFunc(a.claims, oldRefusals)
}

// forgetBursts keeps the burst before a time, because it tells when a pause began, and what was usual.
func (a *Ledger) forgetBursts(p *Partition, from int64) {
	old := max(p.burstsUpTo(from)-1, 0)
	p.bursts = slices.Delete(p.bursts, 0, old)
	a.Used.Bursts -= old
}

func (a *Ledger) forgetOf(m *Member, from int64) {
	m.batches = slices.DeleteFunc(m.batches, func(b *Batch) bool {
		if b.changed() >= from {
			return false
		}
		a.Used.Parts -= len(b.parts)
		return true
	})
	m.Series = slices.DeleteFunc(m.Series, func(s *Series) bool {
		a.Used.Cells -= s.forget(from, s.Topic.Width)
		return len(s.Cells) == 0
	})
}
