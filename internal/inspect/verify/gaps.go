package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// gap is a control event of the kind "gap" or "missed", in which a proxy admits that events were lost.
type gap struct {
	writer   *run
	line     mark
	of       *run // whose events are lost
	numbers  span // empty if the events never had numbers
	from, to moment
	copied   bool
	noted    string // Lost or Elsewhere, if an export says which
	Gap
}

func (v *Verifier) addGap(writer *run, at mark, e *event.Event) *gap {
	c := e.Control
	g := &gap{writer: writer, line: at, of: v.run(cmp.Or(e.RecoveredFrom, writer.id)), numbers: span{c.FirstSeq, c.LastSeq}}
	g.from = momentOf(c.From)
	g.to = momentOf(c.To)
	if c.To.IsZero() { // the events are from any time before the line
		g.from = earliest
		g.to = at.written
		if c.Kind == event.KindMissed {
			g.from = at.written - lateness
		}
	}
	g.Gap = Gap{Place: at.at.String(), Stream: g.of.id, Reason: cmp.Or(c.Reason, c.Kind), Sink: c.Sink, Events: c.Outcomes, From: c.From, To: c.To}
	for _, n := range c.Lost {
		g.Events += n
	}
	v.gaps = append(v.gaps, g)
	g.of.gapsAbout = append(g.of.gapsAbout, g)
	return g
}

// sinkAttribution says which sink has lost the events of a gap. A gap event goes to all sinks, so it may be about this log or about another.
type concern int

const (
	thisSink concern = iota
	otherSink
	// A dump of standard output, a renamed file and an export do not say which of several sinks they are.
	probablyThisSink
	probablyOtherSink
)

func (g *gap) concern() concern {
	log := g.line.at.In.Log
	// Only a file sink rotates under the name that its gap would have. That helps if the start of the run has expired.
	rotatedFile := log.Rotated && g.writer.start.seq == 0 && g.Sink != "stdout"
	switch {
	case g.Sink == "", g.noted == Lost, log.isSink(g.Sink):
		return thisSink
	case log.Topic, g.writer.native(), rotatedFile:
		return otherSink
	case g.noted == Elsewhere:
		return probablyOtherSink
	}
	return g.guess()
}

// guess returns what a gap concerns in a file that does not say which sink it is.
func (g *gap) guess() concern {
	if len(g.writer.sinks) == 1 || !strings.Contains(g.Sink, ":") {
		return probablyThisSink
	}
	return probablyOtherSink
}

// provesNumbers reports whether this log should have all lines up to the last one of the gap. At a crash, each sink has reached a different line, and gets the events of the later ones again.
func (g *gap) provesNumbers() bool {
	return !g.numbers.empty() && (g.concern() == thisSink || g.concern() == probablyThisSink)
}

// classifyGaps sets the kind of each gap, and run.lost.
func (v *Verifier) classifyGaps(gaps []*gap) {
	var unsure, noted []*gap
	for _, g := range gaps {
		g.Kind = Elsewhere
		switch concern := g.concern(); {
		case g.Sink == "" && g.numbers.empty():
			g.Kind = Dropped
		case concern == otherSink:
		case g.numbers.empty() && g.noted != Elsewhere:
			lose(g)
		case g.noted == Elsewhere:
			noted = append(noted, g)
		case concern == probablyOtherSink:
			unsure = append(unsure, g)
		case len(g.of.holesIn(g.numbers)) > 0:
			lose(g)
		case concern == thisSink || len(g.writer.sinks) == 1:
			g.Kind = Arrived
		}
	}
	v.loseIfNeeded(unsure)
	v.loseIfNeeded(noted)
}

// lose counts a gap as a loss of this log.
func lose(g *gap) {
	g.Kind = Lost
	g.of.lost = append(g.of.lost, g.numbers)
}

// loseIfNeeded takes gaps that are probably about another sink. They are about this log after all if no loss so far explains
// their holes.
func (v *Verifier) loseIfNeeded(unsure []*gap) {
	unexplained := map[*run]*spans{}
	for _, g := range unsure {
		if unexplained[g.of] == nil {
			unexplained[g.of] = new(g.of.withoutLost())
		}
		explains := slices.ContainsFunc(unexplained[g.of].in(g.numbers), func(hole span) bool {
			return g.noted != Elsewhere || v.reason(g.of, hole) == Missing
		})
		if explains {
			lose(g)
		}
	}
}

// lacksLast reports whether the last line that a gap counts is absent, and no loss of this log accounts for that.
func (g *gap) lacksLast() bool {
	last := g.numbers.last
	return !g.of.has(last) && !slices.ContainsFunc(g.of.lost, func(s span) bool { return s.has(last) })
}

// distinctGaps returns each loss once. The index repeats gap events, and so can the run after a crash.
func (v *Verifier) distinctGaps() (gaps []*gap) {
	type identity struct {
		run      *run
		sink     string
		first    uint64
		from, to moment // only if the events never had numbers
		events   uint64 // only if the events never had numbers
	}
	seen := map[identity]int{}
	for _, g := range v.gaps {
		if g.copied && g.writer.has(g.line.seq) {
			continue
		}
		id := identity{run: g.of, sink: g.Sink, first: g.numbers.first}
		if g.numbers.empty() {
			id = identity{run: g.of, sink: g.Sink, from: g.from, to: g.to, events: g.Events}
		}
		i, repeated := seen[id]
		// Without numbers, two lines of one run are two losses, however alike they are.
		if repeated && g.numbers.empty() && gaps[i].isOtherLineOfSameWriter(g) {
			repeated = false
		}
		switch {
		case !repeated:
			seen[id] = len(gaps)
			gaps = append(gaps, g)
		case g.numbers.last > gaps[i].numbers.last, g.numbers.last == gaps[i].numbers.last && gaps[i].line.seq == 0:
			gaps[i] = g
		}
	}
	return gaps
}

func (g *gap) isOtherLineOfSameWriter(other *gap) bool {
	return g.writer == other.writer && g.line.seq != other.line.seq && g.line.seq != 0
}

// judgeGaps reports all that gap events count in the period, whatever else is known about those lines.
func (v *Verifier) judgeGaps() {
	gaps := v.distinctGaps()
	v.classifyGaps(gaps)
	for _, g := range gaps {
		v.noteForExport(g)
		if v.justAfter(g) && (g.Kind == Lost || g.Kind == Dropped) {
			v.doubt(Late, g.writer, g.line, "the gap event at %s counts %d events from %v on: that is just after the period, so their requests may be in it", g.line.at, g.Events, g.from)
		}
		if !v.overlaps(g.from, g.to) {
			continue
		}
		if len(v.counts.Gaps) < maxListed {
			v.counts.Gaps = append(v.counts.Gaps, g.Gap)
		}
		switch g.Kind {
		case Dropped:
			v.counts.Dropped += g.Events
			v.doubt(Dropped, g.writer, g.line, "%s dropped %d events (%s), says the line at %s", g.of.id, g.Events, g.Reason, g.line.at)
		case Elsewhere:
			v.counts.Elsewhere += g.Events
			if g.concern() == probablyOtherSink && g.lacksLast() {
				v.doubt(Ambiguous, g.writer, g.line, "the gap event at %s counts %d events of the sink %s. Their lines are not here, and nothing proves that this log is from another sink", g.line.at, g.Events, g.Sink)
			}
		case Arrived:
			v.counts.Arrived += g.Events
		case Lost:
			v.counts.Lost += g.Events
			v.reportLoss(g)
		}
	}
}

func (v *Verifier) reportLoss(g *gap) {
	r := g.of
	text := fmt.Sprintf("a gap event says that the sink %s lost %d events of %s (%s)", g.Sink, g.Events, r.id, g.Reason)
	holes := r.holesIn(g.numbers)
	absent := uint64(0)
	for _, hole := range holes {
		absent += hole.within(g.numbers).size()
	}
	if absent > 0 {
		text += fmt.Sprintf(": %d of the lines %d to %d are missing", absent, g.numbers.first, g.numbers.last)
	}
	v.add(&finding{kind: Lost, run: r, mark: mark{seq: cmp.Or(g.numbers.first, g.line.seq), at: g.line.at}, text: text})
	if absent == 0 || absent == g.numbers.size() {
		return
	}
	// The numbers of a gap only enclose its lines, so somebody can remove one more among them. A proxy tries to keep lost
	// lines out of the digests of others. So the places where that has not worked are the ones to look at.
	for _, b := range r.blocks[max(r.blocksUpTo(g.numbers.first)-1, 0):r.blocksUpTo(g.numbers.last)] {
		inside := r.holesIn(b.covers.within(g.numbers))
		if len(inside) > 0 && uint64(b.lacks) < b.covers.size() && !b.named {
			b.named = true
			v.reportHole(r, inside[0].within(b.covers), Lost, ", among the numbers of a gap event")
		}
	}
}

// withoutLost returns the parts of the holes that no gap event accounts for.
func (r *run) withoutLost() (rest spans) {
	lost := slices.DeleteFunc(slices.Clone(r.lost), span.empty)
	slices.SortFunc(lost, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	for i := 1; i < len(lost); i++ { // so that the ends are in order too
		lost[i].last = max(lost[i].last, lost[i-1].last)
	}
	for _, hole := range r.holes {
		i := sort.Search(len(lost), func(i int) bool { return lost[i].last >= hole.first })
		for ; i < len(lost) && !hole.empty() && lost[i].first <= hole.last; i++ {
			if lost[i].first > hole.first {
				rest = append(rest, span{hole.first, lost[i].first - 1})
			}
			hole.first = lost[i].last + 1
		}
		if !hole.empty() {
			rest = append(rest, hole)
		}
	}
	return rest
}
