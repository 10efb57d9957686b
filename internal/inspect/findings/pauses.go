package findings

import (
	"cmp"
	"slices"
)

// This file finds the gaps between bursts that are unusual for their partition.

// pause is a time in which a partition had no delivery, although it usually has many.
type pause struct {
	partition *partition
	span
	before, after *burst // nil at the ends of the log
	reason        pauseReason
	missed        float64 // deliveries that are usual in such a time
	backlog       bool    // far more records than usual came at its end
	skips         bool    // the offsets went on, so another log has its deliveries
}

// isRare reports whether a pause is too long for chance. With random arrivals, one in 20,000 is that long.
// It must be longer if it looks harmless, and at the ends of the log, where lines may be under way.
func (p *pause) isRare() bool {
	complete := p.before != nil && p.after != nil
	harmless := p.reason == keptFetching || p.reason == memberClosed
	return p.missed >= 10 && (complete && !harmless || p.length() >= lasting)
}

// findPauses sets the pauses that reach into the period, oldest first.
func (v *view) findPauses() {
	byStart := func(a, b pause) int { return cmp.Compare(a.from, b.from) }
	v.pauses = map[*topic][]pause{}
	for _, t := range v.topics() {
		for _, c := range v.accounts[t] {
			v.pauses[t] = append(v.pauses[t], v.pausesOf(c.partition)...)
		}
		slices.SortStableFunc(v.pauses[t], byStart)
		for _, p := range v.pauses[t] {
			if p.reason >= notConfirmed && p.isStall() {
				v.stalledByBrokers = append(v.stalledByBrokers, p)
			}
		}
	}
	slices.SortStableFunc(v.stalledByBrokers, byStart)
}

func (v *view) pausesOf(p *partition) (found []pause) {
	const fewestDeliveries, fewestMissed = 10, 5
	var whole throughput
	for i := range p.bursts {
		whole.add(&p.bursts[i])
	}
	if whole.deliveries < fewestDeliveries {
		return nil
	}
	gaps := v.gapsOf(p)
	routine := newRoutine(gaps)
	for _, g := range gaps {
		if g.to <= v.from || g.length() < max(shortestPause, 2*p.usualPause) {
			continue
		}
		usual := g.usualThroughput(whole, routine.timeBeside(&g))
		if usual.time < shortestPause {
			continue
		}
		g.compareWith(usual)
		if g.missed >= fewestMissed {
			found = append(found, g)
		}
	}
	return found
}

// gapsOf returns the times before, between and after the bursts of a partition.
func (v *view) gapsOf(p *partition) (gaps []pause) {
	gap := pause{partition: p, span: span{from: max(v.begin, v.from)}}
	for i := range p.bursts {
		b := &p.bursts[i]
		if gap.before != nil {
			b.offerAckBefore(&gap.before.lastAck)
		}
		gap.to = b.from
		gap.after = b
		gap.reason = gap.explain()
		gaps = append(gaps, gap)
		gap = pause{partition: p, span: span{from: b.to}, before: b}
	}
	gap.to = v.now
	if v.upToDate { // the last line is old if all work has stopped
		gap.to = max(v.now, v.asked)
	}
	return append(gaps, gap)
}

// throughput is what a partition has delivered in some time.
type throughput struct{ time, deliveries, records int64 }

func (t *throughput) add(b *burst) {
	t.time += b.to - b.from
	t.deliveries += b.deliveries
	t.records += b.records
}

// usualThroughput returns what to expect in place of a pause, from all bursts and the idle time between them.
func (p *pause) usualThroughput(whole throughput, idle int64) (usual throughput) {
	if p.before != nil && p.before.to-p.before.from >= max(minute, p.length()) {
		usual.add(p.before)
		return usual
	}
	usual = whole
	usual.time += idle
	if idle > whole.time { // the work comes in batches, so only a batch can be missed
		usual.deliveries = int64(len(p.partition.bursts))
	}
	return usual
}

func (p *pause) compareWith(usual throughput) {
	share := float64(p.length()) / float64(usual.time)
	p.missed = share * float64(usual.deliveries)
	if p.before == nil || p.after == nil {
		return
	}
	p.backlog = p.after.opensWithBacklog(usual)
	p.skips = float64(p.after.lowest-p.before.highest-1) > share*float64(usual.records)/4
}

// opensWithBacklog reports whether a burst begins with far more records than usual. They can follow a few seconds
// after its first delivery, because the producers must find a new leader, too.
func (b *burst) opensWithBacklog(usual throughput) bool {
	usualSize := float64(usual.records) / float64(usual.deliveries)
	isFarMore := func(records, within int64) bool {
		expected := float64(usual.records) * float64(within) / float64(usual.time)
		return float64(records) >= 2*max(expected, usualSize)+3
	}
	var records int64
	for i, n := range b.opening {
		records += int64(n)
		elapsed := int64(i+1)*second - b.from%second
		if isFarMore(records, max(elapsed, second)) {
			return true
		}
	}
	return isFarMore(b.firstSize, 0)
}

// routine has the sorted lengths of the pauses that may be a habit of the producers or members, and their running sums.
type routine struct{ lengths, sums []int64 }

func newRoutine(gaps []pause) routine {
	r := routine{sums: []int64{0}}
	for i := range gaps {
		if gaps[i].mayBeRoutine() {
			r.lengths = append(r.lengths, gaps[i].length())
		}
	}
	slices.Sort(r.lengths)
	for i, length := range r.lengths {
		r.sums = append(r.sums, r.sums[i]+length)
	}
	return r
}

// timeBeside adds up the other pauses. None counts for more than p, so that a quiet night hides no pause of the day.
func (r routine) timeBeside(p *pause) int64 {
	shorter, _ := slices.BinarySearch(r.lengths, p.length())
	longer := len(r.lengths) - shorter
	if p.mayBeRoutine() {
		longer--
	}
	return r.sums[shorter] + int64(longer)*p.length()
}

// presentPauseOf returns the rare pause with which the log of a partition ends, or nil.
func (v *view) presentPauseOf(of *partition) *pause {
	for i := range v.pauses[of.topic] {
		if p := &v.pauses[of.topic][i]; p.partition == of && p.after == nil && p.isRare() {
			return p
		}
	}
	return nil
}

// pausesAround returns the pauses of a topic that some trouble may have caused.
func (v *view) pausesAround(t *topic, trouble span) (all []pause) {
	const noticedWithin = 6 * second // a proxy may probe a broker only after its client has moved on
	for _, p := range v.pauses[t] {
		p.ongoing = p.after == nil && trouble.ongoing
		if (p.isRare() || p.isStall()) && p.extended(noticedWithin).overlaps(trouble) {
			all = append(all, p)
		}
	}
	return all
}
