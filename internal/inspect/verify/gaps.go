package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// gapEvent is a control event of the kind "gap" or "missed", in which a proxy admits that events were lost.
type gapEvent struct {
	writer      *proxyRun
	line        lineRef
	affectedRun *proxyRun // whose events are lost
	seqs        seqRange  // empty if the events never had numbers
	from, to    unixMicros
	fromIndex   bool
	notedKind   string // Lost or Elsewhere, if an export says which
	Gap
}

func (v *Verifier) addGap(writer *proxyRun, at lineRef, e *event.Event) *gapEvent {
	c := e.Control
	g := &gapEvent{
		writer:      writer,
		line:        at,
		affectedRun: v.getOrAddRun(cmp.Or(e.RecoveredFrom, writer.id)),
		seqs:        seqRange{first: c.FirstSeq, last: c.LastSeq},
	}

	g.from = toUnixMicros(c.From)
	g.to = toUnixMicros(c.To)
	if c.To.IsZero() { // the events are from any time before the line
		g.from = earliest
		g.to = at.writtenAt
		if c.Kind == event.KindMissed {
			g.from = at.writtenAt - maxWriteDelay
		}
	}

	g.Gap = Gap{
		Place:  at.at.String(),
		Stream: g.affectedRun.id,
		Reason: cmp.Or(c.Reason, c.Kind),
		Sink:   c.Sink,
		Events: c.Outcomes,
		From:   c.From,
		To:     c.To,
	}

	for _, n := range c.Lost {
		g.Events += n
	}

	v.gaps = append(v.gaps, g)
	g.affectedRun.gapsAbout = append(g.affectedRun.gapsAbout, g)
	return g
}

// sinkAttribution says which sink has lost the events of a gap. A gap event goes to all sinks, so it may be about this
// log or about another.
type sinkAttribution int

const (
	thisSink sinkAttribution = iota
	otherSink
	// A dump of standard output, a renamed file and an export do not say which of several sinks they are.
	probablyThisSink
	probablyOtherSink
)

func (g *gapEvent) attributeToSink() sinkAttribution {
	log := g.line.at.In.Log
	// Only a file sink rotates under the name that its gap would have. That helps if the start of the run has expired.
	rotatedFile := log.Rotated && g.writer.start.seq == 0 && g.Sink != "stdout"
	switch {
	case g.Sink == "", g.notedKind == Lost, log.matchesSinkName(g.Sink):
		return thisSink
	case log.Topic, g.writer.listsThisLogAsSink(), rotatedFile:
		return otherSink
	case g.notedKind == Elsewhere:
		return probablyOtherSink
	}

	return g.guessAffectedSink()
}

// guessAffectedSink returns what a gap concerns in a file that does not say which sink it is.
func (g *gapEvent) guessAffectedSink() sinkAttribution {
	if len(g.writer.sinks) == 1 || !strings.Contains(g.Sink, ":") {
		return probablyThisSink
	}
	return probablyOtherSink
}

// provesSeqsBelongInLog reports whether this log should have all lines up to the last one of the gap. At a crash, each
// sink has reached a different line, and gets the events of the later ones again.
func (g *gapEvent) provesSeqsBelongInLog() bool {
	return !g.seqs.isEmpty() && (g.attributeToSink() == thisSink || g.attributeToSink() == probablyThisSink)
}

// classifyGaps sets the kind of each gap, and proxyRun.lost.
func (v *Verifier) classifyGaps(gaps []*gapEvent) {
	var unsure, noted []*gapEvent
	for _, g := range gaps {
		g.Kind = Elsewhere
		switch concern := g.attributeToSink(); {
		case g.Sink == "" && g.seqs.isEmpty():
			g.Kind = Dropped
		case concern == otherSink:
		case g.seqs.isEmpty() && g.notedKind != Elsewhere:
			markGapAsLoss(g)
		case g.notedKind == Elsewhere:
			noted = append(noted, g)
		case concern == probablyOtherSink:
			unsure = append(unsure, g)
		case len(g.affectedRun.missingSeqsIn(g.seqs)) > 0:
			markGapAsLoss(g)
		case concern == thisSink || len(g.writer.sinks) == 1:
			g.Kind = Arrived
		}
	}

	v.markAsLossIfExplainingMissingSeqs(unsure)
	v.markAsLossIfExplainingMissingSeqs(noted)
}

// markGapAsLoss counts a gap as a loss of this log.
func markGapAsLoss(g *gapEvent) {
	g.Kind = Lost
	g.affectedRun.lost = append(g.affectedRun.lost, g.seqs)
}

// markAsLossIfExplainingMissingSeqs takes gaps that are probably about another sink. They are about this log after all
// if no loss so far explains their holes.
func (v *Verifier) markAsLossIfExplainingMissingSeqs(unsure []*gapEvent) {
	unexplained := map[*proxyRun]*seqRanges{}
	for _, g := range unsure {
		if unexplained[g.affectedRun] == nil {
			unexplained[g.affectedRun] = new(g.affectedRun.missingSeqsWithoutGapEvent())
		}
		explains := slices.ContainsFunc(unexplained[g.affectedRun].overlappingRanges(g.seqs), func(hole seqRange) bool {
			return g.notedKind != Elsewhere || v.reasonForMissingSeqs(g.affectedRun, hole) == Missing
		})
		if explains {
			markGapAsLoss(g)
		}
	}
}

// isLastSeqUnaccountedFor reports whether the last line that a gap counts is absent, and no loss of this log accounts
// for that.
func (g *gapEvent) isLastSeqUnaccountedFor() bool {
	last := g.seqs.last
	return !g.affectedRun.hasSeq(last) && !slices.ContainsFunc(g.affectedRun.lost, func(s seqRange) bool {
		return s.contains(last)
	})
}

// distinctGaps returns each loss once. The index repeats gap events, and so can the run after a crash.
func (v *Verifier) distinctGaps() (gaps []*gapEvent) {
	type identity struct {
		run      *proxyRun
		sink     string
		first    uint64
		from, to unixMicros // only if the events never had numbers
		events   uint64     // only if the events never had numbers
	}

	seen := map[identity]int{}
	for _, g := range v.gaps {
		if g.fromIndex && g.writer.hasSeq(g.line.seq) {
			continue
		}

		id := identity{run: g.affectedRun, sink: g.Sink, first: g.seqs.first}
		if g.seqs.isEmpty() {
			id = identity{run: g.affectedRun, sink: g.Sink, from: g.from, to: g.to, events: g.Events}
		}

		i, repeated := seen[id]
		// Without numbers, two lines of one run are two losses, however alike they are.
		if repeated && g.seqs.isEmpty() && gaps[i].isDistinctEventFromSameRun(g) {
			repeated = false
		}

		switch {
		case !repeated:
			seen[id] = len(gaps)
			gaps = append(gaps, g)
		case g.seqs.last > gaps[i].seqs.last, g.seqs.last == gaps[i].seqs.last && gaps[i].line.seq == 0:
			gaps[i] = g
		}
	}

	return gaps
}

func (g *gapEvent) isDistinctEventFromSameRun(other *gapEvent) bool {
	return g.writer == other.writer && g.line.seq != other.line.seq && g.line.seq != 0
}

// classifyAndReportGaps reports all that gap events count in the period, whatever else is known about those lines.
func (v *Verifier) classifyAndReportGaps() {
	gaps := v.distinctGaps()
	v.classifyGaps(gaps)
	for _, g := range gaps {
		v.addExportNoteForGap(g)
		if v.gapBeginsJustAfterPeriod(g) && (g.Kind == Lost || g.Kind == Dropped) {
			v.reportDoubt(Late, g.writer, g.line,
				"the gap event at %s counts %s from %v on: that is just after the period, so their requests may be in it",
				g.line.at, english.Count(g.Events, "event"), g.from)
		}
		if !v.overlapsPeriod(g.from, g.to) {
			continue
		}
		if len(v.counts.Gaps) < maxListed {
			v.counts.Gaps = append(v.counts.Gaps, g.Gap)
		}

		switch g.Kind {
		case Dropped:
			v.counts.Dropped += g.Events
			what := "dropped " + english.Count(g.Events, "event")
			if g.Reason == coverage.JournalDamaged {
				what = "could not read an unknown number of earlier events"
			}
			v.reportDoubt(Dropped, g.writer, g.line, "%s %s (%s), says the line at %s",
				g.affectedRun.id, what, g.Reason, g.line.at)
		case Elsewhere:
			v.counts.Elsewhere += g.Events
			if g.attributeToSink() == probablyOtherSink && g.isLastSeqUnaccountedFor() {
				v.reportDoubt(Ambiguous, g.writer, g.line,
					"the gap event at %s counts %s of the sink %s. Their lines are not here, and nothing proves that this log is from another sink",
					g.line.at, english.Count(g.Events, "event"), g.Sink)
			}
		case Arrived:
			v.counts.Arrived += g.Events
		case Lost:
			v.counts.Lost += g.Events
			v.reportLoss(g)
		}
	}
}

func (v *Verifier) reportLoss(g *gapEvent) {
	r := g.affectedRun
	text := fmt.Sprintf("a gap event says that the sink %s lost %s of %s (%s)",
		g.Sink, english.Count(g.Events, "event"), r.id, g.Reason)
	holes := r.missingSeqsIn(g.seqs)
	absent := uint64(0)
	for _, hole := range holes {
		absent += hole.intersect(g.seqs).size()
	}

	if absent > 0 {
		text += fmt.Sprintf(": %d of the lines %d to %d %s missing", absent, g.seqs.first, g.seqs.last,
			english.OneOrMany(absent, "is", "are"))
	}

	v.addFinding(&finding{
		kind:    Lost,
		run:     r,
		lineRef: lineRef{seq: cmp.Or(g.seqs.first, g.line.seq), at: g.line.at},
		text:    text,
	})

	if absent == 0 || absent == g.seqs.size() {
		return
	}

	// The numbers of a gap only enclose its lines, so somebody can remove one more among them. A proxy tries to keep
	// lost lines out of the digests of others. So the places where that has not worked are the ones to look at.
	for _, b := range r.blocks[max(r.countDigestBlocksUpTo(g.seqs.first)-1, 0):r.countDigestBlocksUpTo(g.seqs.last)] {
		inside := r.missingSeqsIn(b.covers.intersect(g.seqs))
		if len(inside) > 0 && uint64(b.missingLines) < b.covers.size() && !b.holeReported {
			b.holeReported = true
			v.reportHole(r, inside[0].intersect(b.covers), Lost, ", among the numbers of a gap event")
		}
	}
}

// missingSeqsWithoutGapEvent returns the parts of the holes that no gap event accounts for.
func (r *proxyRun) missingSeqsWithoutGapEvent() (rest seqRanges) {
	lost := slices.DeleteFunc(slices.Clone(r.lost), seqRange.isEmpty)
	slices.SortFunc(lost, func(a, b seqRange) int { return cmp.Compare(a.first, b.first) })
	for i := 1; i < len(lost); i++ { // so that the ends are in order too
		lost[i].last = max(lost[i].last, lost[i-1].last)
	}

	for _, hole := range r.holes {
		i := sort.Search(len(lost), func(i int) bool { return lost[i].last >= hole.first })
		for ; i < len(lost) && !hole.isEmpty() && lost[i].first <= hole.last; i++ {
			if lost[i].first > hole.first {
				rest = append(rest, seqRange{first: hole.first, last: lost[i].first - 1})
			}
			hole.first = lost[i].last + 1
		}
		if !hole.isEmpty() {
			rest = append(rest, hole)
		}
	}

	return rest
}
