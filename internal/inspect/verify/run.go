package verify

import (
	"math"
	"sort"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// seqRange is an inclusive range of sequence numbers. The zero value is empty, because they begin with 1.
type seqRange struct{ first, last uint64 }

func (s seqRange) isEmpty() bool            { return s.first == 0 || s.first > s.last }
func (s seqRange) size() uint64             { return s.last - s.first + 1 }
func (s seqRange) contains(seq uint64) bool { return !s.isEmpty() && s.first <= seq && seq <= s.last }
func (s seqRange) overlaps(o seqRange) bool { return !s.intersect(o).isEmpty() }

// intersect returns the numbers that are in both ranges.
func (s seqRange) intersect(o seqRange) seqRange {
	if s.isEmpty() || o.isEmpty() {
		return seqRange{}
	}
	return seqRange{first: max(s.first, o.first), last: min(s.last, o.last)}
}

// extendToCover returns the smallest range that has both.
func (s seqRange) extendToCover(o seqRange) seqRange {
	switch {
	case s.isEmpty():
		return o
	case o.isEmpty():
		return s
	}
	return seqRange{first: min(s.first, o.first), last: max(s.last, o.last)}
}

// seqRanges are in order, and do not overlap.
type seqRanges []seqRange

// overlappingRanges returns the ranges that overlap s, without trimming them.
func (r seqRanges) overlappingRanges(s seqRange) seqRanges {
	if s.isEmpty() {
		return nil
	}
	from := sort.Search(len(r), func(i int) bool { return r[i].last >= s.first })
	to := sort.Search(len(r), func(i int) bool { return r[i].first > s.last })
	return r[from:to]
}

// lineRef identifies a line by its sequence number and position. seq is 0 if there is no such line.
type lineRef struct {
	seq       uint64
	at        Position
	writtenAt unixMicros
}

// neighbor is the audit event before or after other texts.
type neighbor struct {
	run *proxyRun // nil at the ends of an input
	lineRef
}

// proxyRun is what is known about one process of a proxy, from the lines of its stream and from other evidence.
type proxyRun struct {
	id string
	seqSet

	// Set by updateRunBounds, for each line.
	first, last             lineRef
	lastRead                lineRef    // the line that was read last
	follows                 *proxyRun  // the run of the line before first, in an ordered input
	lastSeqBeforePeriod     uint64     // the highest line that was written before the period
	seqsInPeriod            seqRange   // the lines that happened or were written in the period
	firstSeqAfterPeriod     uint64     // the lowest line that was written after the period
	firstSeqWellAfterPeriod uint64     // the lowest line that was written at least maxWriteDelay after it
	longestWriteDelay       unixMicros // between an event and its line, up to maxWriteDelay
	lastStoredAt            unixMicros // when Kafka stored the latest line
	expiredTo               uint64     // the highest line that is as old as records that have expired

	// Set by its own control events.
	start, stop      lineRef
	sinks            []string
	previous         []event.Previous
	unknownEnd       string      // the run before it, if its journal cannot vouch for how that ended
	announcesDigests bool        // the start event says that there are digests
	writtenGaps      []*gapEvent // the gap events in its stream

	// Set by digests.
	blocks           []*digestBlock // the digests that cover its lines
	recoveredBlocks  []*digestBlock // the digests that it has written for a run that crashed
	hasDigests       bool           // it has written a digest, or one covers its lines
	digestedTo       uint64
	stopHasDigest    bool
	newerVersionLine lineRef // a line or a digest of a later release
	keyID            string
	conflictingLines map[uint64]pendingLine // lines that reuse a sequence number, until a digest shows which is right

	// Set by other evidence.
	gapsAbout []*gapEvent // the gap events that count its lost events
	index     indexFacts
	// the highest sequence number that the run is known to have assigned, and the line that says so
	highestAssigned lineRef
	writtenTo       uint64             // the highest sequence number that other evidence than a gap event shows
	sentTo          uint64             // all lines up to this one were sent to the topic
	firstTorn       uint64             // the lowest number of a line that is cut off
	absenceNotes    []missingLinesNote // read from an export

	// Set by computeMissingSeqsAndRangesToVerify.
	predecessor, successor *proxyRun // by the start event of the later one
	older                  *proxyRun // the run before it in a file that has one writer at a time
	holes                  seqRanges
	core, scope            seqRange // see the diagram in scope.go

	// Set while it is checked.
	followsSameInstance bool               // a run of the same instance has ended before its first line
	lost                []seqRange         // the numbers that gap events account for
	notesToExport       []missingLinesNote // the holes that a copy of the lines could not explain by itself
	open                bool               // nothing shows that it wrote no more lines in the period
	cutOff              bool               // it has ended without a stop, and may have done so in the period
	problems            []*finding
}

func (r *proxyRun) instancePrefix() string { return r.id[:strings.LastIndexByte(r.id, '/')+1] }

// containingLog returns the log that has the run's first line.
func (r *proxyRun) containingLog() *Log { return r.first.at.In.Log }

// markWrittenUpTo records that the run has written all sequence numbers up to seq. evidence says so.
func (r *proxyRun) markWrittenUpTo(seq uint64, evidence lineRef) {
	r.writtenTo = max(r.writtenTo, seq)
	r.markAssignedUpTo(seq, evidence)
}

// markAssignedUpTo records that the run has assigned all sequence numbers up to seq. Their lines may never have left
// its memory.
func (r *proxyRun) markAssignedUpTo(seq uint64, evidence lineRef) {
	seq = min(seq, math.MaxInt64) // no line has a higher one
	if seq > r.highestAssigned.seq ||
		(seq == r.highestAssigned.seq && evidence.writtenAt < r.highestAssigned.writtenAt) {
		r.highestAssigned = lineRef{seq: seq, at: evidence.at, writtenAt: evidence.writtenAt}
	}
}

// updateRunBounds records where a new line stands, among the lines of its run and in time.
func (v *Verifier) updateRunBounds(l *line, precedingRun *proxyRun) {
	r := l.run
	if r.lineCount == 0 || l.Seq < r.first.seq {
		r.first = l.toRef()
		r.follows = nil
		if l.at.In.Ordered {
			r.follows = precedingRun
		}
	}

	if l.Seq > r.last.seq {
		r.last = l.toRef()
	}

	switch {
	case v.overlapsPeriod(l.happenedAt, l.happenedAt), v.overlapsPeriod(l.writtenAt, l.writtenAt):
		r.seqsInPeriod = r.seqsInPeriod.extendToCover(seqRange{first: l.Seq, last: l.Seq})
	case l.writtenAt < v.since:
		r.lastSeqBeforePeriod = max(r.lastSeqBeforePeriod, l.Seq)
	}

	if wait := l.writtenAt - l.happenedAt; wait <= maxWriteDelay {
		r.longestWriteDelay = max(r.longestWriteDelay, wait)
	}
	if l.writtenAt >= v.until {
		r.firstSeqAfterPeriod = minIgnoringUnset(r.firstSeqAfterPeriod, l.Seq)
	}
	if l.writtenAt-maxWriteDelay >= v.until {
		r.firstSeqWellAfterPeriod = minIgnoringUnset(r.firstSeqWellAfterPeriod, l.Seq)
	}

	if v.topic != nil {
		r.lastStoredAt = max(r.lastStoredAt, l.storedAt)
		if v.topic.mayHaveExpired(min(l.storedAt, l.writtenAt)) {
			r.expiredTo = max(r.expiredTo, l.Seq)
		}
	}
}

// minIgnoringUnset returns the lower of two numbers, of which the first is 0 if there is none yet.
func minIgnoringUnset(soFar, seq uint64) uint64 {
	if soFar == 0 {
		return seq
	}
	return min(soFar, seq)
}
