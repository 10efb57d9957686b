package ledger

import (
	"hash/maphash"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file keeps the times in which a partition had deliveries, and a member had responses to its fetches. The cells cannot
// tell those, because their intervals grow with the log.

// shortestPause is above what a restart of a proxy, a member or a broker takes.
const shortestPause = 10 * Second

// burst is a run of deliveries from a partition without a pause. A queue that always flows has only one.
type burst struct {
	from, to, deliveries int64
	lowest, highest      int64 // offsets
	first, last          session
}

// session is a member at a broker.
type session struct {
	Member *Member
	Broker int32
}

// join adds a burst that does not begin earlier.
func (b *burst) join(later *burst) {
	if later.to != b.to { // or else it is another range of the same response
		b.deliveries += later.deliveries
	}
	if later.to >= b.to {
		b.to = later.to
		b.last = later.last
	}
	b.lowest = min(b.lowest, later.lowest)
	b.highest = max(b.highest, later.highest)
}

// burstsUpTo counts the bursts that have begun by a time.
func (p *Partition) burstsUpTo(at int64) int {
	return sort.Search(len(p.bursts), func(i int) bool { return p.bursts[i].from > at })
}

// addToBursts adds a delivery. They may come in any order.
func (a *Ledger) addToBursts(b *Batch, d *part) {
	p := d.partition
	in := session{b.Member, p.leader}
	one := burst{from: b.Acquired, to: b.Acquired, deliveries: 1, lowest: d.first, highest: d.last, first: in, last: in}
	i := p.burstsUpTo(one.from) - 1
	if i >= 0 && one.from-p.bursts[i].to < shortestPause {
		p.bursts[i].join(&one)
	} else {
		i++
		p.bursts = slices.Insert(p.bursts, i, one)
		a.Used.Bursts++
	}
	if i+1 < len(p.bursts) && p.bursts[i+1].from-p.bursts[i].to < shortestPause {
		p.bursts[i].join(&p.bursts[i+1])
		p.bursts = slices.Delete(p.bursts, i+1, i+2)
		a.Used.Bursts--
	}
}

// forgetShortPauses joins bursts across the shorter half of the pauses.
func (p *Partition) forgetShortPauses() {
	var lengths []int64
	for i := 1; i < len(p.bursts); i++ {
		lengths = append(lengths, p.bursts[i].from-p.bursts[i-1].to)
	}
	slices.Sort(lengths)
	median := lengths[(len(lengths)-1)/2]
	kept := []burst{p.bursts[0]}
	for _, b := range p.bursts[1:] {
		if last := &kept[len(kept)-1]; b.from-last.to <= median {
			last.join(&b)
		} else {
			kept = append(kept, b)
		}
	}
	p.bursts = kept
}

// fetches has the seconds around which brokers have responded to fetches, by a hash of group, member and broker.
type fetches struct {
	answered    map[uint64]*ranges.Set
	runs        int
	forgottenAt int64 // when the memory limit last cleared everything
}

func sessionHash(group, member string, broker int32) uint64 {
	return maphash.Comparable(hashSeed, [2]string{group, member}) + uint64(broker)
}

func (a *Ledger) noteFetches(hash uint64, from, to int64) {
	const margin, mostRuns = shortestPause / 2 / Second, 100_000
	f := &a.fetches
	if f.runs > mostRuns {
		*f = fetches{forgottenAt: a.end}
	}
	if f.answered == nil {
		f.answered = map[uint64]*ranges.Set{}
	}
	if f.answered[hash] == nil {
		f.answered[hash] = new(ranges.Set)
	}
	f.runs += f.answered[hash].Set(max(from/Second-margin, 0), max(to/Second+margin, 0), true)
}

// Pause is a time in which a partition had no delivery, although it usually has many. It goes on if the log ends with it.
type Pause struct {
	Span
	Partition    *Partition
	session             // the session of the last delivery before the pause
	upstream     string // the address of that broker
	Closed       bool   // the member closed its session in it
	Fetched      bool   // brokers responded to the fetches of that member, or of the next, in its middle
	KnowsFetches bool   // the log would show that
	Waited       bool   // it goes on in the log, and the brokers say that records have waited in it, and are settled by now
}

// PausesOf returns the pauses of a topic that reach into the period, without the time in which a limit has caused them.
func (v *View) PausesOf(t *Topic) (all []Pause) {
	const fewestMissed = 10 // with random arrivals, one gap in 20,000 has room for so many deliveries
	for _, c := range v.Accounts[t] {
		var flowed, deliveries, paused int64 // since the flow began
		for i, before := range c.bursts {
			p := Pause{Span: Span{before.to, v.PresentOf(t), true}, Partition: c.Partition, session: before.last}
			after := burst{first: before.last}
			if i+1 < len(c.bursts) {
				after = c.bursts[i+1]
				p.Span = Span{From: before.to, To: after.from}
			}
			if paused > flowed || before.to-before.from >= Minute {
				flowed = 0
				deliveries = 0
				paused = 0
			}
			flowed += before.to - before.from
			deliveries += before.deliveries
			if r := p.Member.routeTo(p.Broker); r != nil {
				p.upstream = r.upstream
			}
			if unlimited := v.unlimitedPart(&p, after.first.Member); unlimited != p.Span {
				if unlimited.Length() < Lasting { // members need a while to rejoin
					continue
				}
				p.Span = unlimited
			}
			// A queue that pauses more than it flows may work on a schedule. An outage is no part of that.
			interrupted := flowed >= shortestPause && v.beginsWithOutage(&p)
			if !interrupted {
				paused += p.Length()
			}
			unusual := (interrupted || flowed >= min(Minute, p.Length())) && deliveries*(p.Length()/Second) >= fewestMissed*(flowed/Second)
			inOtherLog := after.lowest-before.highest > fewestMissed
			isReportable := p.To > v.From && p.Length() >= shortestPause
			if !isReportable || !unusual || inOtherLog {
				continue
			}
			middle := (p.From + p.To) / 2 / Second
			for _, s := range []session{before.last, after.first} {
				answered := v.fetches.answered[sessionHash(s.Member.Group, s.Member.ID, s.Broker)]
				p.Fetched = p.Fetched || answered != nil && answered.At(middle, middle).Value
			}
			p.Closed = before.to <= p.Member.ClosedAt && p.Member.ClosedAt <= p.To // also under a limit before it
			tracksAllFetches := v.Options.Topic == "" && p.From > v.fetches.forgottenAt && p.Member.ID != Others
			complete := tracksAllFetches && t.announced && p.Member.Origin.logsFetches
			due := !p.Ongoing || p.Length() >= 3*Minute // the event about its middle comes up to a minute late
			p.KnowsFetches = complete && due && !v.lacksLines(p.Member, p.Span)
			p.Waited = p.Ongoing && v.settledAfterWaiting(c, p.To)
			all = append(all, p)
		}
	}
	return all
}

// settledAfterWaiting reports whether the group has settled records beyond the log that had waited long at its end. The lag
// no longer shows them, and the log does not show them yet.
func (v *View) settledAfterWaiting(c *Account, end int64) bool {
	recent := slices.IndexFunc(c.Holes, func(h hole) bool { return h.First == c.Top() && (h.Kind == holeRecent || h.Kind == HoleLate) })
	if recent < 0 { // other holes have their own classification
		return false
	}
	settled := c.Holes[recent]
	log := c.earlier.Log // the first snapshot is the closest to the end of the log
	for age, younger := range log.Arrived {
		if v.Asked-sharelag.Ages[age].Microseconds() <= end-shortestPause {
			lastOld := min(log.End-younger-1, settled.Last)
			return lastOld > settled.First // a single one may be a marker
		}
	}
	return false
}

// unlimitedPart returns the longest part of a pause that no limit explains. If a limited member was replaced meanwhile, a rule that
// selects members has then met only the next one.
func (v *View) unlimitedPart(p *Pause, next *Member) Span {
	unlimited := v.LongestUnlimited(p.Member, p.Span)
	if unlimited == p.Span {
		return unlimited
	}
	return v.LongestUnlimited(next, unlimited)
}

// lacksLines reports whether the log of a member's proxy has a gap in a span.
func (v *View) lacksLines(m *Member, during Span) bool {
	return slices.ContainsFunc(slices.Concat(v.GapsByProxy[m.Client.Proxy], v.GapsByProxy[""]), func(g coverage.Gap) bool {
		return g.From.UnixMicro() <= during.To && (g.To.IsZero() || g.To.UnixMicro() >= during.From)
	})
}
