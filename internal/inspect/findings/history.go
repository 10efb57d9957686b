package findings

import (
	"math"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// history sums up the deliveries of a record. It does not depend on their order.
type history struct {
	counts       uint16 // bit n-1 is set if a delivery had the count n
	highest      uint8  // count
	twice        uint8  // the highest count that two deliveries had: the leader has changed, or the group was reset
	settled      uint8  // the count of the delivery that settled the record
	early        uint8  // the highest count before Options.Since
	unreleased   uint8  // number of deliveries that their holder has not released
	totalled     bool   // the record is in the totals of repeated records already
	recent       bool   // a delivery was at or after Options.Since
	acceptedLate bool   // a member has sent an Accept after its lock
}

// plain is the history of every record whose deliveries are all known, and were all released but for the one that settled
// it. So neighbours join, and a healthy partition needs one run.
var plain = history{counts: math.MaxUint16, highest: 1, settled: 1, unreleased: 1}

// countBit returns the bit of a delivery count. Counts above 16 have none.
func countBit(count uint8) uint16 { return 1 << (count - 1) }

func (h history) has(count uint8) bool {
	if countBit(count) == 0 {
		return count <= h.highest
	}
	return h.counts&countBit(count) != 0
}

// complete reports whether every count up to the highest was seen.
func (h history) complete() bool {
	all := countBit(h.highest+1) - 1
	return h.counts&all == all
}

// normal returns plain if nothing in h needs to be remembered.
func (h history) normal() history {
	if h.settled == h.highest && h.unreleased == 1 && h.twice == 0 && h.complete() {
		return plain
	}
	return h
}

// replayed reports whether the record was delivered again after it had been settled.
func (h history) replayed() bool {
	return h.settled > 0 && (h.unreleased > 1 || h.twice == 0 && h.highest > h.settled)
}

// follows reports whether another delivery came after one that has ended without a Release.
func (h history) follows(count uint8) bool {
	return h.highest > count || h.twice == count && h.unreleased > 1
}

func (a *Analyzer) setHistory(p *partition, r ranges.Run[history]) {
	a.used.runs += p.history.Set(r.First, r.Last, r.Value.normal())
}

// noteDelivery adds a delivery to the history of its records.
func (a *Analyzer) noteDelivery(b *batch, d *part) {
	for r := range d.partition.released.Within(d.first, d.last) {
		if r.Value.count > 0 && (r.Value.count < d.count || r.Value.at < b.acquired) {
			a.used.marks += d.partition.released.Set(r.First, r.Last, pending{})
		}
	}
	for r := range d.partition.history.Within(d.first, d.last) {
		h := &r.Value
		b.repeats = b.repeats || d.count > 1 && (h.unreleased > 0 || !h.has(d.count-1))
		again := h.counts&countBit(d.count) != 0
		if h.settled > 0 && (again || d.count > h.settled) {
			a.addOutcome(replay, b.member, d, r.First, r.Last, b.acquired)
		}
		if again {
			h.twice = max(h.twice, d.count)
		}
		if b.acquired < a.since {
			h.early = max(h.early, d.count)
		} else {
			h.recent = true
		}
		h.counts |= countBit(d.count)
		h.highest = max(h.highest, d.count)
		h.unreleased = min(h.unreleased, math.MaxUint8-1) + 1
		a.setHistory(d.partition, r)
	}
}

// noteRelease adds to the history that the holder has given records back.
func (a *Analyzer) noteRelease(d *part) {
	for r := range d.partition.history.Within(d.first, d.last) {
		if r.Value.unreleased > 0 {
			r.Value.unreleased--
			a.setHistory(d.partition, r)
		}
	}
}

// noteReturned notes that the broker has applied a Release, unless a later delivery is known.
func (a *Analyzer) noteReturned(b *batch, d *part, at int64) {
	for r := range d.partition.history.Within(d.first, d.last) {
		if r.Value.highest == d.count && r.Value.settled == 0 {
			a.used.marks += d.partition.released.Set(r.First, r.Last, pending{member: b.member, at: at, count: d.count, state: returned})
		}
	}
}

// noteLateAccept adds to the history that a member has finished the records, but too late.
func (a *Analyzer) noteLateAccept(d *part) {
	for r := range d.partition.history.Within(d.first, d.last) {
		if r.Value.highest > 0 && r.Value != plain {
			r.Value.acceptedLate = true
			a.setHistory(d.partition, r)
		}
	}
}

// noteSettled adds to the history that the broker has applied an Accept or a Reject.
func (a *Analyzer) noteSettled(b *batch, d *part, at int64) {
	for r := range d.partition.history.Within(d.first, d.last) {
		h := &r.Value
		if h.highest == 0 { // forgotten
			continue
		}
		if h.settled == 0 && (h.highest > d.count || h.twice == d.count) { // the other delivery was read first
			a.addOutcome(replay, b.member, d, r.First, r.Last, at)
		}
		h.settled = max(h.settled, d.count)
		a.setHistory(d.partition, r)
	}
}

// noteMarkers notes offsets that have no record.
func (a *Analyzer) noteMarkers(p *partition, first, last int64) {
	a.used.marks += p.markers.Set(first, last, true)
	a.used.runs += p.history.Set(first, last, plain)
}

// letter is the state of a record's dead letter. Of several lines, the one with the highest value counts.
type letter uint8

const (
	noLetter      letter = iota
	letterMissing        // the record was rejected or given up, and no line has named a letter yet
	letterSpooled
	letterLost // from the spool
	letterProduced
	letterWithoutPayload // produced, with headers only
)

func (l letter) kept() bool { return l == letterSpooled || l >= letterProduced }

func letterOf(l *event.DeadLetters) letter {
	switch {
	case l == nil:
		return noLetter
	case l.State == event.LetterSpooled:
		return letterSpooled
	case l.State == event.LetterLost:
		return letterLost
	case l.LacksPayload():
		return letterWithoutPayload
	}
	return letterProduced
}

// addLetters notes the dead letters that a line names.
func (a *Analyzer) addLetters(e *story.Event) {
	if len(e.DeadLetters) == 0 {
		return
	}
	p := a.partitionOf(e)
	if p == nil {
		return
	}
	for i := range e.DeadLetters {
		for _, r := range e.DeadLetters[i].Ranges {
			if validRange(r.First, r.Last) {
				p.topic.noteSpool(e, letterOf(&e.DeadLetters[i]))
				a.noteLetters(p, letterOf(&e.DeadLetters[i]), int64(r.First), int64(r.Last), e.At().UnixMicro())
			}
		}
	}
}

func (a *Analyzer) noteLetters(p *partition, now letter, first, last, at int64) {
	for r := range p.letters.Within(first, last) {
		if r.Value >= now {
			continue
		}
		a.used.marks += p.letters.Set(r.First, r.Last, now)
		switch {
		case at < a.since || at > a.until:
		case now.kept() && !r.Value.kept():
			a.periodOf(&p.topic.periods, at).letters += r.Size()
			if now == letterSpooled {
				a.totalAt(p.topic, at).spooled += r.Size()
			}
		case !now.kept() && r.Value.kept():
			a.periodOf(&p.topic.periods, at).letters -= r.Size()
		}
	}
}
