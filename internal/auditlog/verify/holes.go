package verify

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/ackproxy/ackproxy/internal/audittopic"
)

// reason returns why numbers that no gap line accounts for are absent. This is the rule of the package: each case but the
// last names its evidence.
func (v *Verifier) reason(r *run, hole span) string {
	for _, a := range r.absent {
		if a.numbers.has(hole.first) && a.numbers.has(hole.last) {
			return a.reason // the export found this in the topic
		}
	}
	if v.topic != nil {
		// Partitions have lost records from their starts, and the lines were written before the oldest that are left.
		oldEnough := hole.first-1 <= r.expiredTo && hole.size() <= v.topic.expired
		if hole.first == 1 {
			oldEnough = v.topic.mayHaveExpired(r.index.started) && hole.size() <= v.topic.expired
		}
		switch {
		case oldEnough:
			return Expired
		case hole.first > r.sentTo && (hole.first > 1 || r.first.seq <= overdueAfter): // no later digest or heartbeat says that they were sent
			return Unsent
		}
		return Missing
	}
	switch {
	case hole.first == 1 && r.mayBeginLate(): // the files begin here, and have nothing older
		return Expired
	case r.cutOff > 0 && hole.first > r.cutOff: // the next run found that the file ended before them
		return Lost
	}
	return Missing
}

// mayBeginLate reports whether nothing in the files shows that the beginning of a run should be there.
func (r *run) mayBeginLate() bool {
	if r.firstTorn > 0 && r.firstTorn < r.first.seq {
		return false
	}
	if r.older == nil {
		return true
	}
	// An export has several proxies that may share a name, and begins each at a digest.
	return r.beginsAtDigest() && !r.older.native() && !r.log().Rotated
}

// beginsAtDigest reports whether the first line is a digest, and the next digest verifies all lines from there on.
func (r *run) beginsAtDigest() bool {
	n := r.blocksUpTo(r.first.seq)
	return n > 0 && r.blocks[n-1].covers.first == r.first.seq && r.isVerified(r.first.seq)
}

// otherSink reports whether a gap line is evidently about another sink than this log. Some releases write a gap line to
// all sinks.
func (v *Verifier) otherSink(g *gap) bool {
	log := g.line.at.In.Log
	known := log.Topic || g.writer.native() || log.Rotated && strings.Contains(g.Sink, ":")
	return g.Sink != "" && known && !log.isSink(g.Sink)
}

// lostHere reports whether this log lacks what a gap line of a sink counts.
func (v *Verifier) lostHere(g *gap) bool {
	if g.numbers.empty() {
		return !v.otherSink(g)
	}
	holes := g.of.holesIn(g.numbers)
	if !v.otherSink(g) {
		return len(holes) > 0
	}
	return g.of.lines > 0 && slices.ContainsFunc(holes, func(hole span) bool { return v.reason(g.of, hole) == Missing })
}

// distinctGaps returns each loss once. The index repeats gap lines, and so can the run after a crash.
func (v *Verifier) distinctGaps() (gaps []*gap) {
	type identity struct {
		run  *run
		sink string
		seq  uint64
		line bool // seq is that of the gap line, and not the first lost one
	}
	seen := map[identity]int{}
	for _, g := range v.gaps {
		if g.copied && g.writer.has(g.line.seq) {
			continue
		}
		id := identity{run: g.of, sink: g.Sink, seq: g.numbers.first}
		if g.numbers.empty() {
			id = identity{run: g.writer, seq: g.line.seq, line: true}
		}
		i, repeated := seen[id]
		switch {
		case !repeated:
			seen[id] = len(gaps)
			gaps = append(gaps, g)
		case g.numbers.last > gaps[i].numbers.last:
			gaps[i] = g
		}
	}
	return gaps
}

// judgeGaps reports all that gap lines count in the period, whatever else is known about those lines.
func (v *Verifier) judgeGaps() {
	for _, g := range v.distinctGaps() {
		switch {
		case g.Sink == "" && g.numbers.empty():
			g.Kind = Dropped
		case v.lostHere(g):
			g.Kind = Lost
			g.of.lost = append(g.of.lost, g.numbers)
		default:
			g.Kind = Elsewhere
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
		case Lost:
			v.counts.Lost += g.Events
			text := fmt.Sprintf("a gap line says that the sink %s lost %d events of %s (%s)", g.Sink, g.Events, g.of.id, g.Reason)
			if !g.numbers.empty() {
				text += fmt.Sprintf(": lines from %d to %d are missing", g.numbers.first, g.numbers.last)
			}
			v.add(&finding{kind: Lost, run: g.of, mark: mark{seq: cmp.Or(g.numbers.first, g.line.seq), at: g.line.at}, text: text})
		}
	}
}

// withoutLost returns the parts of the holes that no gap line accounts for.
func (r *run) withoutLost() (rest []span) {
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

// judgeHoles applies the rule to each absent number of a run.
func (v *Verifier) judgeHoles(r *run) {
	var expired, unsent uint64
	var excused []absence
	for _, hole := range r.withoutLost() {
		reason := v.reason(r, hole)
		if reason == Missing || reason == Lost {
			v.reportHole(r, hole, reason)
			continue
		}
		// A file may begin late without a note, unless the digests of the run are gone too.
		digestsGone := !r.digested && (v.topic != nil || len(r.absent) > 0)
		if hole.overlaps(r.scope) && (hole.first > 1 || digestsGone) {
			excused = appendAbsence(excused, absence{hole, reason})
		}
		switch inPeriod := hole.within(r.core); {
		case inPeriod.empty() || r.scope.empty():
		case reason == Unsent:
			unsent += inPeriod.size()
		case v.topic != nil && !v.topic.mayHaveExpired(v.since):
		case v.topic == nil && hole.first == 1 && v.since == earliest && r.beginsAtDigest():
			// Nobody has asked for more than the files have, and from this line on they are whole.
			v.counts.wholeFrom = max(v.counts.wholeFrom, r.first.written)
		default:
			expired += inPeriod.size()
		}
	}
	r.excused = excused
	switch {
	case expired > 0 && expired == r.first.seq-1:
		v.doubt(Expired, r, r.first, "%s begins with line %d at %v: earlier lines have expired, or were removed", r.id, r.first.seq, r.first.written)
	case expired > 0:
		v.doubt(Expired, r, r.first, "%d lines of %s have expired, or were removed: they are as old as records that have left the topic", expired, r.id)
	}
	if unsent > 0 {
		v.doubt(Unsent, r, r.last, "%d of the newest lines of %s are absent: they are on their way to the topic, or the proxy died with them", unsent, r.id)
	}
}

func (v *Verifier) reportHole(r *run, hole span, kind string) {
	if hole.overlaps(r.scope) {
		hole.first = max(hole.first, r.scope.first)
	}
	at := mark{seq: hole.first, at: r.last.at}
	where := "after this place"
	if place, ok := r.afterHole[hole.last+1]; ok {
		at.at = place
		where = "before this place"
	} else if hole.last < r.last.seq {
		where = "somewhere before this place"
	}
	if kind == Lost {
		where += ": the proxy ended before it could write to this file"
	}
	if hole.size() == 1 {
		v.problem(kind, r, at, "is missing %s", where)
	} else {
		v.problem(kind, r, at, "and the %d after it are missing %s", hole.size()-1, where)
	}
}

// judgePrevious compares what a start line says about the run before it with that run.
func (v *Verifier) judgePrevious(r *run) {
	before := r.predecessor
	if before == nil || r.start.written < v.since {
		return
	}
	if before.lines > 0 {
		// Another process may still be appending to the same file. Then the earlier run goes on after this start.
		end, own := r.previousEnd()
		standsBefore := before.last.at.In == r.start.at.In && before.last.at.Number < r.start.at.Number
		if own && r.announced && r.start.at.In.Ordered && standsBefore && before.last.seq > end.Seq && !before.isVerified(before.last.seq) {
			v.problem(Inserted, before, before.last, "was not there when the next run started")
		}
		return
	}
	switch {
	case before.newer.seq > 0 || before.index.at.In != nil || v.beganAfter(r):
	case r.older != nil && r.announced:
		v.add(&finding{kind: Missing, run: r, mark: r.start, text: fmt.Sprintf("line 1 of %s follows the run %s, whose lines are all missing", r.id, before.id)})
	case v.since != earliest && (v.topic == nil || v.topic.mayHaveExpired(v.since)):
		v.doubt(Expired, r, r.start, "%s began at %v, after the run %s, whose lines have expired or were removed", r.id, r.start.written, before.id)
	}
}

// judgeEnd looks at what follows the last line of a run.
func (v *Verifier) judgeEnd(r *run) {
	if r.stop.seq > 0 {
		allowed := r.stop.seq
		for _, g := range r.gaps { // a sink that recovers at the last moment gets its gap line after the stop
			if g.line.seq > r.stop.seq {
				allowed++
			}
		}
		if r.last.seq > allowed && r.digested {
			v.problem(Inserted, r, r.last, "comes after the run's stop")
		}
		return
	}
	x := &r.index
	ended := r.successor != nil || x.replaced || x.stopped != 0 || r.endedByDigest()
	if ended || r.after > 0 || x.heartbeat >= v.until {
		return
	}
	r.open = true
	if v.topic == nil || !x.ranIn(v) {
		return
	}
	const silentAfter = moment(audittopic.SilentAfter/1000) + skew
	if heard := max(x.heard, r.stored); heard+silentAfter < v.topic.now {
		v.doubt(Silent, r, r.last, "%s fell silent at %v, without a stop: it died with its journal, or cannot reach the topic, so its last lines may be absent", r.id, heard)
	}
}

// endedByDigest reports whether a later run has written the last digest, as it does after a crash.
func (r *run) endedByDigest() bool { return len(r.blocks) > 0 && r.blocks[len(r.blocks)-1].writer != r }
