package verify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// reasonForMissingSeqs returns why numbers that no gap event accounts for are absent. This is the rule of the package:
// each case but the last names its evidence.
func (v *Verifier) reasonForMissingSeqs(r *proxyRun, hole seqRange) string {
	for _, a := range r.absenceNotes {
		if a.seqs.contains(hole.first) && a.seqs.contains(hole.last) {
			return a.reason // the export found this in the topic
		}
	}

	if v.topic != nil {
		// Partitions have lost records from their starts, and the lines were written before the oldest that are left.
		lineBefore := r.missingSeqsIn(hole)[0].first - 1
		oldEnough := lineBefore <= r.expiredTo
		if lineBefore == 0 {
			oldEnough = v.topic.mayHaveExpired(r.index.startStoredAt)
		}

		switch {
		case v.topic.offline != "": // an export must not excuse what it could not read
		case oldEnough && hole.size() <= v.topic.expired:
			return Expired
		case hole.first > r.sentTo && (hole.first > 1 || r.first.seq <= overdueAfter):
			// no later digest or heartbeat says that they were sent
			return Unsent
		}
		return Missing
	}

	switch {
	case hole.last < r.first.seq && r.mayStartHaveExpired(): // the files begin here, and have nothing older
		return Expired
	case r.diedBeforeWriting(hole): // only a later run's gap event shows that the sequence numbers were given out
		return Unsent
	case r.wasCutOffAfter(hole.first - 1): // the next run found that the file ended before them
		return Lost
	}
	return Missing
}

// diedBeforeWriting reports whether a run has ended without a stop, and nothing shows that these lines had left its
// memory.
func (r *proxyRun) diedBeforeWriting(hole seqRange) bool {
	return r.stop.seq == 0 && hole.first > max(r.last.seq, r.writtenTo)
}

// wasCutOffAfter reports whether the next run has found a file that ended with this line, and without a stop.
func (r *proxyRun) wasCutOffAfter(seq uint64) bool {
	return r.successor != nil && slices.ContainsFunc(r.successor.previous, func(p event.Previous) bool {
		isCutOffFile := p.Ended == event.CutOff && strings.HasPrefix(p.Sink, "file:")
		return p.Stream == r.id && p.Seq == seq && isCutOffFile
	})
}

// mayStartHaveExpired reports whether nothing in the files shows that the beginning of a run should be there.
func (r *proxyRun) mayStartHaveExpired() bool {
	if r.firstTorn > 0 && r.firstTorn < r.first.seq {
		return false
	}
	if r.older == nil {
		return true
	}
	// An export has several proxies that may share a name, and begins each at a digest.
	return r.beginsAtDigest() && !r.older.listsThisLogAsSink() && !r.containingLog().Rotated
}

// beginsAtDigest reports whether the first line is a digest, and the next digest verifies all lines from there on.
func (r *proxyRun) beginsAtDigest() bool {
	n := r.countDigestBlocksUpTo(r.first.seq)
	return n > 0 && r.blocks[n-1].covers.first == r.first.seq && r.isVerified(r.first.seq)
}

// classifyAndReportHoles finds the reason for each absent sequence number of a run, and reports it as a problem or a
// doubt.
func (v *Verifier) classifyAndReportHoles(r *proxyRun) {
	var expired, unsent uint64
	var excused []missingLinesNote
	for _, hole := range r.missingSeqsWithoutGapEvent() {
		reason := v.reasonForMissingSeqs(r, hole)
		switch reason {
		case Missing:
			v.reportHole(r, hole, Missing, "")
			continue
		case Lost:
			v.reportHole(r, hole, Lost, ": the proxy ended before it could write to this file")
			continue
		}

		if hole.overlaps(r.scope) && (hole.first > 1 || v.missingStartNeedsExportNote(r)) {
			excused = appendOrMergeMissingLinesNote(excused, missingLinesNote{seqs: hole, reason: reason})
		}

		filesWithoutSince := v.topic == nil && v.since == earliest
		switch inPeriod := hole.intersect(r.core); {
		case inPeriod.isEmpty() || r.scope.isEmpty():
		case reason == Unsent:
			unsent += inPeriod.size()
		case v.topic != nil && !v.topic.mayHaveExpired(v.since):
		case filesWithoutSince && hole.first == 1 && r.beginsAtDigest():
			// The period has no start, and the files are complete from this line on.
			v.counts.completeFrom = max(v.counts.completeFrom, r.first.writtenAt)
		default:
			expired += inPeriod.size()
		}
	}

	r.notesToExport = append(r.notesToExport, excused...)
	switch {
	case expired > 0 && expired == r.first.seq-1:
		v.reportDoubt(Expired, r, r.first, "%s begins with line %d at %v: earlier lines have expired, or were removed",
			r.id, r.first.seq, r.first.writtenAt)
	case expired > 0:
		v.reportDoubt(Expired, r, r.first,
			"%s of %s %s as old as records that have left the topic", english.Count(expired, "line"), r.id,
			english.OneOrMany(expired, "has expired, or was removed: it is", "have expired, or were removed: they are"))
	}

	switch {
	case unsent > 0 && v.topic == nil && len(r.absenceNotes) == 0:
		v.reportDoubt(Unsent, r, r.last,
			"%d of the last lines of %s %s absent: it died before it wrote them, and the next run has written the events that its journal had",
			unsent, r.id, english.OneOrMany(unsent, "is", "are"))
	case unsent > 0:
		v.reportDoubt(Unsent, r, r.last,
			"%d of the newest lines of %s %s", unsent, r.id, english.OneOrMany(unsent,
				"is absent: it is on its way to the topic, or the proxy died with it",
				"are absent: they are on their way to the topic, or the proxy died with them"))
	}
}

func (v *Verifier) reportHole(r *proxyRun, hole seqRange, kind, remark string) {
	if hole.overlaps(r.scope) {
		hole.first = max(hole.first, r.scope.first)
	}

	at := lineRef{seq: hole.first, at: r.last.at}
	where := "after this place"
	if place, ok := r.afterHole[hole.last+1]; ok {
		at.at = place
		where = "before this place"
	} else if hole.last < r.last.seq {
		where = "somewhere before this place"
	}

	where += remark
	if hole.size() == 1 {
		v.reportProblem(kind, r, at, "is missing %s", where)
	} else {
		v.reportProblem(kind, r, at, "and the %d after it are missing %s", hole.size()-1, where)
	}
}

// checkPredecessorRun compares what a start event says about the run before it with that run.
func (v *Verifier) checkPredecessorRun(r *proxyRun) {
	before := r.predecessor
	if before == nil || r.start.writtenAt < v.since {
		return
	}

	if before.lineCount > 0 {
		// Another process may still be appending to the same file. Then the earlier run goes on after this start.
		end, isThisLog := r.reportedPredecessorEnd()
		standsBefore := before.last.at.In == r.start.at.In && before.last.at.Number < r.start.at.Number
		found := end.Seq
		if end.Torn { // the torn line may have lacked only its line end, which the new run has added
			found++
		}

		isEndReliable := isThisLog && r.announcesDigests && r.start.at.In.Ordered
		hasUnverifiedExtraLine := before.last.seq > found && !before.isVerified(before.last.seq)
		if isEndReliable && standsBefore && hasUnverifiedExtraLine {
			v.reportProblem(Inserted, before, before.last, "was not there when the next run started")
		}
		return
	}

	switch {
	case before.newerVersionLine.seq > 0 || v.beganAfterPeriod(r):
		return
	case len(before.lost) > 0 || (before.highestAssigned.seq == 0 && r.older != nil):
		// a gap event counts its lines, or this sink may have got none
		return
	case len(before.absenceNotes) > 0: // reportRunWithoutLines reports it
		return
	case r.older != nil && r.announcesDigests:
		v.addFinding(&finding{
			kind:    Missing,
			run:     r,
			lineRef: r.start,
			text:    fmt.Sprintf("line 1 of %s follows the run %s, whose lines are all missing", r.id, before.id),
		})
		return
	case before.index.at.In != nil: // reportRunWithoutLines knows more
	case v.since != earliest && (v.topic == nil || v.topic.mayHaveExpired(v.since)):
		v.reportDoubt(Expired, r, r.start, "%s began at %v, after the run %s, whose lines have expired or were removed",
			r.id, r.start.writtenAt, before.id)
	}

	exportHasRestart := r.followsSameInstance && r.scope.contains(r.start.seq)
	expiryIsPossible := v.topic == nil || v.topic.expired > 0
	if exportHasRestart && !before.index.wasAliveInPeriod(v) && expiryIsPossible {
		end, _ := r.reportedPredecessorEnd()
		before.notesToExport = append(before.notesToExport, missingLinesNote{
			seqs:   seqRange{first: 1, last: end.Seq},
			reason: Expired,
		})
	}
}

// reportUnknownPredecessorEnd adds a doubt about the time before a run that could not tell what its predecessor did
// last.
func (v *Verifier) reportUnknownPredecessorEnd(r *proxyRun) {
	before := v.byID[r.unknownEnd]
	endedWithoutStop := before != nil && before.lineCount != 0 && before.stop.seq == 0
	if !endedWithoutStop || !v.overlapsPeriod(before.last.writtenAt, r.start.writtenAt) {
		return
	}
	v.reportDoubt(UnknownEnd, before, before.last,
		"%s may have forwarded acknowledgements without a trace between %v and %v: it has no stop, and its journal was missing or damaged, or its disk was mounted again, as after a power cut or a disk that turned read-only",
		before.id, before.last.writtenAt, r.start.writtenAt)
}

// checkRunEnd looks at what follows the last line of a run.
func (v *Verifier) checkRunEnd(r *proxyRun) {
	if r.stop.seq > 0 {
		allowed := r.stop.seq
		for _, g := range r.writtenGaps { // a sink that recovers at the last moment gets its gap event after the stop
			if g.line.seq > r.stop.seq {
				allowed++
			}
		}
		if r.last.seq > allowed && r.hasDigests {
			v.reportProblem(Inserted, r, r.last, "comes after the run's stop")
		}
		return
	}

	facts := &r.index
	ended := r.successor != nil || facts.replaced || facts.stoppedAt != 0 || r.isLastDigestFromLaterRun()
	r.cutOff = ended && facts.stoppedAt == 0 && r.firstSeqAfterPeriod == 0

	if ended || r.firstSeqAfterPeriod > 0 || facts.lastHeartbeatAt >= v.until {
		return
	}

	r.open = true
	if v.until != latest && v.until > toUnixMicros(time.Now()) && !r.scope.isEmpty() {
		v.reportDoubt(Unsent, r, r.last, "%s may write more lines in the period, which has not ended yet", r.id)
	}
	if v.topic == nil || !facts.wasAliveInPeriod(v) {
		return
	}

	const silentAfter = unixMicros(audittopic.SilentAfter/1000) + maxClockSkew
	if lastSeenAt := max(facts.lastSeenAt, r.lastStoredAt); lastSeenAt+silentAfter < v.topic.now {
		v.reportDoubt(Silent, r, r.last,
			"%s fell silent at %v, without a stop: it died with its journal, or cannot reach the topic, so its last lines may be absent",
			r.id, lastSeenAt)
	}
}

// isLastDigestFromLaterRun reports whether a later run has written the last digest, as it does after a crash.
func (r *proxyRun) isLastDigestFromLaterRun() bool {
	return len(r.blocks) > 0 && r.blocks[len(r.blocks)-1].writer != r
}
