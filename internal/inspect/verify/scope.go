package verify

import (
	"math"
	"slices"
	"sort"
)

// maxWriteDelay is how long after the period a line can still be written whose event is in it. An acknowledgement has
// the time of its request, and its line waits for the response. Lines that are present count however late they are.
// This limit is only for those that are missing or changed, whose time nobody knows.
const maxWriteDelay = 60 * second

// A period is a range of numbers in each run, because the time at which lines are written never goes back:
//
//	D . . . b . . p p p D p p p . a . . . D
//	          |------- core -----|
//	|--------------- scope ---------------|
//
// b is the last line before the period, and a the first after it. Every number between them may be in the period: they
// are the core. The scope adds b and a, which prove where the period ends, and all that the same digests (D) cover.
// Problems count if they are in the scope, and an export has the lines of the scope.

// computeMissingSeqsAndRangesToVerify finds the holes, the core and the scope of each run. It may be called again after
// more lines.
func (v *Verifier) computeMissingSeqsAndRangesToVerify() {
	for _, r := range slices.Clone(v.runs) {
		v.linkToPredecessor(r)
	}

	v.linkOlderRunsInFiles()
	v.applyExportNotesToGaps()
	for _, g := range v.gaps {
		if g.provesSeqsBelongInLog() {
			g.affectedRun.markAssignedUpTo(g.seqs.last, g.line)
		}
	}

	for _, r := range v.runs {
		r.sortAndDedupeBlocks()
		if r.lineCount > 0 && r.index.lastHeartbeatAt > r.lastStoredAt+maxClockSkew {
			r.sentTo = max(r.sentTo, r.last.seq)
		}
		r.holes = r.findHoles(r.highestAssigned.seq)
		r.core = v.seqsPossiblyInPeriod(r)
		r.scope = seqRange{}
	}

	var s scopeWorklist
	for _, r := range v.runs {
		if v.mayHaveLinesInPeriod(r) {
			s.widenScope(r, v.periodSeqsWithAdjacentLines(r))
		}
	}

	for _, g := range v.gaps {
		if v.overlapsPeriod(g.from, g.to) || v.gapBeginsJustAfterPeriod(g) {
			s.widenScope(g.writer, seqRange{first: g.line.seq, last: g.line.seq})
		}
	}

	for len(s.grown) > 0 {
		r := s.grown[len(s.grown)-1]
		s.grown = s.grown[:len(s.grown)-1]
		v.addLinesNeededToVerifyRun(&s, r)
	}
}

func (v *Verifier) seqsPossiblyInPeriod(r *proxyRun) seqRange {
	between := seqRange{first: r.lastSeqBeforePeriod + 1, last: math.MaxInt64}
	switch {
	case r.firstSeqAfterPeriod > 0:
		between.last = r.firstSeqAfterPeriod - 1
	case r.highestAssigned.writtenAt < v.since:
		between.last = r.last.seq
	}
	return between.extendToCover(r.seqsInPeriod)
}

// mayHaveLinesInPeriod reports whether a run has lines in the period, or may have had some.
func (v *Verifier) mayHaveLinesInPeriod(r *proxyRun) bool {
	switch {
	case r.lineCount == 0:
		return false
	case !r.seqsInPeriod.isEmpty(), r.lastSeqBeforePeriod > 0 && r.firstSeqAfterPeriod > 0:
		return true
	case r.lastSeqBeforePeriod > 0:
		return r.index.wasAliveInPeriod(v) || len(r.missingSeqsIn(r.core)) > 0
	}
	return r.first.seq > 1 && !v.beganAfterPeriod(r)
}

// beganAfterPeriod reports whether a run is known to have begun after the period, and so has the run before it.
func (v *Verifier) beganAfterPeriod(r *proxyRun) bool {
	return r.index.startedAt >= v.until || (r.older != nil && r.older.last.writtenAt >= v.until)
}

// periodSeqsWithAdjacentLines returns the core with the lines beside it. The line after it is left out while it has no
// digest.
func (v *Verifier) periodSeqsWithAdjacentLines(r *proxyRun) seqRange {
	s := r.core.intersect(seqRange{first: 1, last: max(r.last.seq, r.highestAssigned.seq)})
	s = s.extendToCover(seqRange{first: r.lastSeqBeforePeriod, last: r.lastSeqBeforePeriod})
	if r.firstSeqAfterPeriod <= r.digestedTo || r.isVerified(r.firstSeqAfterPeriod) {
		s = s.extendToCover(seqRange{first: r.firstSeqAfterPeriod, last: r.firstSeqAfterPeriod})
	}
	return s
}

// scopeWorklist has the runs whose scope has grown.
type scopeWorklist struct{ grown []*proxyRun }

// widenScope widens the scope of a run to whole digests around a range of sequence numbers.
func (s *scopeWorklist) widenScope(r *proxyRun, seqs seqRange) {
	if r == nil || r.lineCount == 0 || seqs.isEmpty() {
		return
	}

	scope := r.scope.extendToCover(seqRange{
		first: r.firstSeqNeededToVerify(seqs.first),
		last:  r.lastSeqNeededToVerify(seqs.last),
	})
	if r.lastSeqBeforePeriod == 0 {
		scope.first = 1
	}
	if scope != r.scope {
		r.scope = scope
		s.grown = append(s.grown, r)
	}
}

// addLinesNeededToVerifyRun adds the lines, also of other runs, that are needed to check the scope of a run.
func (v *Verifier) addLinesNeededToVerifyRun(s *scopeWorklist, r *proxyRun) {
	for _, b := range r.blocks {
		if b.writer != r && b.covers.overlaps(r.scope) {
			s.widenScope(b.writer, seqRange{first: 1, last: b.line.seq})
		}
		if b.writer != r && b.writer.scope.contains(b.line.seq) {
			s.widenScope(r, b.covers)
		}
	}

	for _, b := range r.recoveredBlocks {
		// The digest shows that the earlier run had these lines. They also verify its own line, if no later digest
		// does.
		if r.scope.contains(b.line.seq) && (!b.coveredRun.scope.isEmpty() || !r.isInCompleteDigestBlock(b.line.seq)) {
			s.widenScope(b.coveredRun, b.covers)
		}
	}

	for _, g := range r.gapsAbout {
		if g.provesSeqsBelongInLog() && len(r.missingSeqsIn(g.seqs.intersect(r.scope))) > 0 {
			s.widenScope(g.writer, seqRange{first: g.line.seq, last: g.line.seq})
		}
	}

	for _, g := range r.writtenGaps {
		if r.scope.contains(g.line.seq) {
			s.widenScope(g.affectedRun, g.seqs.intersect(seqRange{first: 1, last: g.affectedRun.last.seq}))
			if g.affectedRun != r && !g.affectedRun.scope.isEmpty() {
				s.widenScope(g.affectedRun, seqRange{first: g.affectedRun.last.seq, last: g.affectedRun.last.seq})
			}
		}
	}

	if v.needsPreviousRunToVerifyPeriod(r) {
		end, _ := r.reportedPredecessorEnd()
		last := min(end.Seq, r.predecessor.last.seq)
		s.widenScope(r.predecessor, seqRange{first: last, last: last})
	}

	crashedInPeriod := r.stop.seq == 0 && r.firstSeqWellAfterPeriod == 0 && r.scope.contains(r.last.seq)
	if crashedInPeriod { // the next run begins with what it has recovered
		s.widenScope(r.successor, seqRange{first: 1, last: 1})
	}
}

// needsPreviousRunToVerifyPeriod reports whether only the end of the earlier run can show that it had no more lines in
// the period.
func (v *Verifier) needsPreviousRunToVerifyPeriod(r *proxyRun) bool {
	return r.predecessor != nil && r.scope.contains(r.start.seq) && r.start.writtenAt >= v.since
}

// countDigestBlocksUpTo returns how many blocks begin at or before a number.
func (r *proxyRun) countDigestBlocksUpTo(seq uint64) int {
	return sort.Search(len(r.blocks), func(i int) bool { return r.blocks[i].covers.first > seq })
}

// isInCompleteDigestBlock reports whether a digest covers a line, and lacks none of the others.
func (r *proxyRun) isInCompleteDigestBlock(seq uint64) bool {
	n := r.countDigestBlocksUpTo(seq)
	return n > 0 && r.blocks[n-1].covers.contains(seq) && len(r.missingSeqsIn(r.blocks[n-1].covers)) == 0
}

// firstSeqNeededToVerify returns the first number that is needed to verify a line.
func (r *proxyRun) firstSeqNeededToVerify(seq uint64) uint64 {
	n := r.countDigestBlocksUpTo(seq)
	switch {
	case n > 0 && seq <= r.blocks[n-1].covers.last+1:
		return r.blocks[n-1].covers.first
	case n > 0:
		return r.blocks[n-1].covers.last + 1
	case r.start.seq > 0 && !r.announcesDigests:
		return seq
	}
	return 1
}

// lastSeqNeededToVerify returns the last number that is needed to verify a line. The line of a digest needs no later
// one.
func (r *proxyRun) lastSeqNeededToVerify(seq uint64) uint64 {
	n := r.countDigestBlocksUpTo(seq - 1)
	if n > 0 && r.blocks[n-1].writer == r && r.blocks[n-1].line.seq == seq {
		return seq
	}

	n = r.countDigestBlocksUpTo(seq)
	switch {
	case n > 0 && r.blocks[n-1].covers.contains(seq) && r.blocks[n-1].writer == r:
		return max(seq, r.blocks[n-1].line.seq)
	case n > 0 && r.blocks[n-1].covers.contains(seq):
		return r.blocks[n-1].covers.last
	case n < len(r.blocks): // its digest is absent, and was the first line of the next block
		return r.blocks[n].covers.first
	}
	return seq
}

// missingSeqsIn returns the holes that overlap a range of sequence numbers.
func (r *proxyRun) missingSeqsIn(s seqRange) seqRanges { return r.holes.overlappingRanges(s) }

// isSeqJustAfterPeriod reports whether a line outside the scope was written so soon after the period that its event may
// be in it.
func (r *proxyRun) isSeqJustAfterPeriod(seq uint64) bool {
	return !r.scope.isEmpty() && seq > r.scope.last &&
		(r.firstSeqWellAfterPeriod == 0 || seq < r.firstSeqWellAfterPeriod)
}

// gapBeginsJustAfterPeriod reports whether a gap begins so soon after the period that requests of the period may be in
// it. Some releases give a gap the times of the responses.
func (v *Verifier) gapBeginsJustAfterPeriod(g *gapEvent) bool {
	return g.from >= v.until && g.from-g.affectedRun.longestWriteDelay < v.until
}

// needsOlderRecords reports whether lines that Kafka has stored before those that were added could change the result.
func (v *Verifier) needsOlderRecords() bool {
	v.computeMissingSeqsAndRangesToVerify()
	for _, r := range v.runs {
		isRunUnread := r.lineCount == 0 && r.index.wasAliveInPeriod(v)
		isPredecessorUnread := v.needsPreviousRunToVerifyPeriod(r) && r.predecessor.lineCount == 0
		if isRunUnread || isPredecessorUnread {
			return true
		}
		holes := r.missingSeqsIn(r.scope)
		if len(holes) > 0 && (holes[0].first == 1 || holes[0].first <= r.sentTo) {
			return true
		}
	}

	return slices.ContainsFunc(v.gaps, func(g *gapEvent) bool {
		return v.overlapsPeriod(g.from, g.to) && !g.seqs.isEmpty() && g.seqs.first < max(g.affectedRun.first.seq, 2)
	})
}
