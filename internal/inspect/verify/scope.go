package verify

import (
	"math"
	"slices"
	"sort"
)

// maxWriteDelay is how long after the period a line can still be written whose event is in it. An acknowledgement has the time
// of its request, and its line waits for the response. Lines that are present count however late they are. This limit is
// only for those that are missing or changed, whose time nobody knows.
const lateness = 60 * second

// A period is a range of numbers in each run, because the time at which lines are written never goes back:
//
//	D . . . b . . p p p D p p p . a . . . D
//	          |------- core -----|
//	|--------------- scope ---------------|
//
// b is the last line before the period, and a the first after it. Every number between them may be in the period: they are
// the core. The scope adds b and a, which prove where the period ends, and all that the same digests (D) cover. Problems
// count if they are in the scope, and an export has the lines of the scope.

// plan finds the holes, the core and the scope of each run. It may be called again after more lines.
func (v *Verifier) plan() {
	for _, r := range slices.Clone(v.runs) {
		v.link(r)
	}
	v.findOlder()
	v.applyNotes()
	for _, g := range v.gaps {
		if g.provesNumbers() {
			g.of.reach(g.numbers.last, g.line)
		}
	}
	for _, r := range v.runs {
		r.sortBlocks()
		if r.lines > 0 && r.index.heartbeat > r.stored+skew {
			r.sentTo = max(r.sentTo, r.last.seq)
		}
		r.holes = r.findHoles(r.reaches.seq)
		r.core = v.coreOf(r)
		r.scope = span{}
	}
	var s scopes
	for _, r := range v.runs {
		if v.concerns(r) {
			s.include(r, v.withAnchors(r))
		}
	}
	for _, g := range v.gaps {
		if v.overlaps(g.from, g.to) || v.justAfter(g) {
			s.include(g.writer, span{g.line.seq, g.line.seq})
		}
	}
	for len(s.grown) > 0 {
		r := s.grown[len(s.grown)-1]
		s.grown = s.grown[:len(s.grown)-1]
		v.includeEvidence(&s, r)
	}
}

func (v *Verifier) coreOf(r *run) span {
	between := span{r.before + 1, math.MaxInt64}
	switch {
	case r.after > 0:
		between.last = r.after - 1
	case r.reaches.written < v.since:
		between.last = r.last.seq
	}
	return between.hull(r.during)
}

// concerns reports whether a run has lines in the period, or may have had some.
func (v *Verifier) concerns(r *run) bool {
	switch {
	case r.lines == 0:
		return false
	case !r.during.empty(), r.before > 0 && r.after > 0:
		return true
	case r.before > 0:
		return r.index.ranIn(v) || len(r.holesIn(r.core)) > 0
	}
	return r.first.seq > 1 && !v.beganAfter(r)
}

// beganAfter reports whether a run is known to have begun after the period, and so has the run before it.
func (v *Verifier) beganAfter(r *run) bool {
	return r.index.started >= v.until || r.older != nil && r.older.last.written >= v.until
}

// withAnchors returns the core with the lines beside it. The line after it is left out while it has no digest.
func (v *Verifier) withAnchors(r *run) span {
	s := r.core.within(span{1, max(r.last.seq, r.reaches.seq)})
	s = s.hull(span{r.before, r.before})
	if r.after <= r.digestedTo || r.isVerified(r.after) {
		s = s.hull(span{r.after, r.after})
	}
	return s
}

// scopes has the runs whose scope has grown.
type scopes struct{ grown []*run }

// include widens the scope of a run to whole digests around a range of sequence numbers.
func (s *scopes) include(r *run, numbers span) {
	if r == nil || r.lines == 0 || numbers.empty() {
		return
	}
	scope := r.scope.hull(span{r.digestStart(numbers.first), r.digestEnd(numbers.last)})
	if r.before == 0 {
		scope.first = 1
	}
	if scope != r.scope {
		r.scope = scope
		s.grown = append(s.grown, r)
	}
}

// includeEvidence adds the lines, also of other runs, that are needed to check the scope of a run.
func (v *Verifier) includeEvidence(s *scopes, r *run) {
	for _, b := range r.blocks {
		if b.writer != r && b.covers.overlaps(r.scope) {
			s.include(b.writer, span{1, b.line.seq})
		}
		if b.writer != r && b.writer.scope.has(b.line.seq) {
			s.include(r, b.covers)
		}
	}
	for _, b := range r.recovered {
		// The digest shows that the earlier run had these lines. They also verify its own line, if no later digest does.
		if r.scope.has(b.line.seq) && (!b.of.scope.empty() || !r.hasWholeDigest(b.line.seq)) {
			s.include(b.of, b.covers)
		}
	}
	for _, g := range r.gapsAbout {
		if g.provesNumbers() && len(r.holesIn(g.numbers.within(r.scope))) > 0 {
			s.include(g.writer, span{g.line.seq, g.line.seq})
		}
	}
	for _, g := range r.gaps {
		if r.scope.has(g.line.seq) {
			s.include(g.of, g.numbers.within(span{1, g.of.last.seq}))
			if g.of != r && !g.of.scope.empty() {
				s.include(g.of, span{g.of.last.seq, g.of.last.seq})
			}
		}
	}
	if v.needsPredecessor(r) {
		end, _ := r.previousEnd()
		last := min(end.Seq, r.predecessor.last.seq)
		s.include(r.predecessor, span{last, last})
	}
	crashedInPeriod := r.stop.seq == 0 && r.wellAfter == 0 && r.scope.has(r.last.seq)
	if crashedInPeriod { // the next run begins with what it has recovered
		s.include(r.successor, span{1, 1})
	}
}

// needsPredecessor reports whether only the end of the earlier run can show that it had no more lines in the period.
func (v *Verifier) needsPredecessor(r *run) bool {
	return r.predecessor != nil && r.scope.has(r.start.seq) && r.start.written >= v.since
}

// blocksUpTo returns how many blocks begin at or before a number.
func (r *run) blocksUpTo(seq uint64) int {
	return sort.Search(len(r.blocks), func(i int) bool { return r.blocks[i].covers.first > seq })
}

// hasWholeDigest reports whether a digest covers a line, and lacks none of the others.
func (r *run) hasWholeDigest(seq uint64) bool {
	n := r.blocksUpTo(seq)
	return n > 0 && r.blocks[n-1].covers.has(seq) && len(r.holesIn(r.blocks[n-1].covers)) == 0
}

// digestStart returns the first number that is needed to verify a line.
func (r *run) digestStart(seq uint64) uint64 {
	n := r.blocksUpTo(seq)
	switch {
	case n > 0 && seq <= r.blocks[n-1].covers.last+1:
		return r.blocks[n-1].covers.first
	case n > 0:
		return r.blocks[n-1].covers.last + 1
	case r.start.seq > 0 && !r.announced:
		return seq
	}
	return 1
}

// digestEnd returns the last number that is needed to verify a line. The line of a digest needs no later one.
func (r *run) digestEnd(seq uint64) uint64 {
	n := r.blocksUpTo(seq - 1)
	if n > 0 && r.blocks[n-1].writer == r && r.blocks[n-1].line.seq == seq {
		return seq
	}
	n = r.blocksUpTo(seq)
	switch {
	case n > 0 && r.blocks[n-1].covers.has(seq) && r.blocks[n-1].writer == r:
		return max(seq, r.blocks[n-1].line.seq)
	case n > 0 && r.blocks[n-1].covers.has(seq):
		return r.blocks[n-1].covers.last
	case n < len(r.blocks): // its digest is absent, and was the first line of the next block
		return r.blocks[n].covers.first
	}
	return seq
}

// holesIn returns the holes that overlap a range of sequence numbers.
func (r *run) holesIn(s span) spans { return r.holes.in(s) }

// justAfter reports whether a line outside the scope was written so soon after the period that its event may be in it.
func (r *run) justAfter(seq uint64) bool {
	return !r.scope.empty() && seq > r.scope.last && (r.wellAfter == 0 || seq < r.wellAfter)
}

// justAfter reports whether a gap begins so soon after the period that requests of the period may be in it. Some releases
// give a gap the times of the responses.
func (v *Verifier) justAfter(g *gap) bool {
	return g.from >= v.until && g.from-g.of.longestWait < v.until
}

// wantsOlder reports whether lines that Kafka has stored before those that were added could change the result.
func (v *Verifier) wantsOlder() bool {
	v.plan()
	for _, r := range v.runs {
		isRunUnread := r.lines == 0 && r.index.ranIn(v)
		isPredecessorUnread := v.needsPredecessor(r) && r.predecessor.lines == 0
		if isRunUnread || isPredecessorUnread {
			return true
		}
		holes := r.holesIn(r.scope)
		if len(holes) > 0 && (holes[0].first == 1 || holes[0].first <= r.sentTo) {
			return true
		}
	}
	return slices.ContainsFunc(v.gaps, func(g *gap) bool {
		return v.overlaps(g.from, g.to) && !g.numbers.empty() && g.numbers.first < max(g.of.first.seq, 2)
	})
}
