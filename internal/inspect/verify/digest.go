package verify

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// digestBlock is a digest with the sequence numbers that it covers.
type digestBlock struct {
	coveredRun *proxyRun
	covers     seqRange
	writer     *proxyRun // after a crash, it is the next run
	line       lineRef   // the line that has the digest

	digest       *auditdigest.Digest // nil once its lines are checked
	trusted      bool                // it has a valid signature, or none is required
	holeReported bool                // its first hole is reported, although a gap event encloses it
	missingLines int                 // covered lines that have not come yet
}

// isReadyToVerify reports whether the lines can be checked now. A digest from after a crash waits until the end: it may
// repeat a part of the run's own last digest, which needs the same hashes.
func (b *digestBlock) isReadyToVerify() bool { return b.missingLines == 0 && b.writer == b.coveredRun }

// sortAndDedupeBlocks puts the blocks of a run in order, and removes those whose lines another covers too.
func (r *proxyRun) sortAndDedupeBlocks() {
	slices.SortStableFunc(r.blocks, func(a, b *digestBlock) int {
		return cmp.Or(cmp.Compare(a.covers.first, b.covers.first), cmp.Compare(b.covers.last, a.covers.last))
	})
	covered := uint64(0)
	r.blocks = slices.DeleteFunc(r.blocks, func(b *digestBlock) bool {
		repeats := b.covers.last <= covered && b.writer != r
		covered = max(covered, b.covers.last)
		return repeats
	})
}

// maxConflictingLines limits, in each run, the lines that reuse a sequence number and wait for a digest.
const maxConflictingLines = 1000

func (v *Verifier) addDigest(l *line) {
	writer := l.run
	writer.hasDigests = true
	d, err := auditdigest.Parse(l.text)
	if errors.Is(err, auditdigest.ErrNewer) {
		writer.newerVersionLine = l.toRef()
		if v.overlapsPeriod(l.happenedAt, l.happenedAt) {
			v.counts.Newer++
		}
		return
	}

	if err != nil {
		v.reportProblem(Changed, writer, l.toRef(), "was changed: %v", err)
		return
	}

	b := &digestBlock{covers: seqRange{first: d.First, last: d.Last}, writer: writer, line: l.toRef(), digest: d}
	b.trusted = v.keys == nil || slices.ContainsFunc(v.keys, d.SignedBy)
	switch {
	case b.trusted:
	case d.Signature == nil:
		v.reportProblem(Signature, writer, l.toRef(), "has a digest without a signature")
	default:
		v.reportProblem(Signature, writer, l.toRef(),
			"has a digest that none of the given keys has signed (it names the key %s)", d.KeyID)
	}

	if l.Seq == writer.stop.seq {
		writer.stopHasDigest = true
	}

	// A proxy sends a digest to Kafka only after all earlier lines.
	writer.sentTo = max(writer.sentTo, l.Seq)

	if bytes.Contains(l.text, []byte(`"unconfirmed":true`)) {
		v.unconfirmed = append(v.unconfirmed, b)
		return
	}
	v.attachDigestToRun(b)
}

// addUnconfirmedDigests takes the digests of lines that were on their way at a crash. They prove nothing about a sink
// that lacks these lines, whose events the next run has written again. So they count only if the lines are there.
func (v *Verifier) addUnconfirmedDigests() {
	for _, b := range v.unconfirmed {
		if r := v.byID[b.digest.Stream]; r != nil && r.hasSeq(b.covers.last) {
			v.attachDigestToRun(b)
		}
	}
	v.unconfirmed = nil
}

// attachDigestToRun gives a digest to the run whose lines it covers.
func (v *Verifier) attachDigestToRun(b *digestBlock) {
	d := b.digest
	writer := b.writer
	r := v.getOrAddRun(d.Stream)
	b.coveredRun = r
	r.blocks = append(r.blocks, b)

	if r != writer {
		writer.recoveredBlocks = append(writer.recoveredBlocks, b)
	}

	r.hasDigests = true
	r.digestedTo = max(r.digestedTo, d.Last)
	r.sentTo = max(r.sentTo, d.Last)
	r.keyID = cmp.Or(r.keyID, d.KeyID)
	r.markWrittenUpTo(d.Last, b.line)

	for seq := d.First; seq <= d.Last; seq++ {
		if r.hasSeq(seq) {
			continue
		}
		b.missingLines++
		c := r.getOrAddChunk(seq)
		if len(c.waiting) == 0 || c.waiting[len(c.waiting)-1] != b {
			c.waiting = append(c.waiting, b)
		}
	}

	if b.isReadyToVerify() {
		v.verifyDigestBlock(r, b)
	}
}

// addConflictingLine records a line that differs from an earlier one with its sequence number. If the digest is still
// to come, it will show which of the two is wrong.
func (v *Verifier) addConflictingLine(l *line) {
	r := l.run
	_, third := r.conflictingLines[l.Seq]
	waits := slices.ContainsFunc(r.getOrAddChunk(l.Seq).pending, func(p packedLine) bool {
		return uint64(p.slot) == l.Seq%chunkSize
	})
	if third || !waits || len(r.conflictingLines) >= maxConflictingLines {
		v.reportProblem(Conflict, r, l.toRef(), "differs from another line with the same stream and number")
	} else {
		if r.conflictingLines == nil {
			r.conflictingLines = map[uint64]pendingLine{}
		}
		r.conflictingLines[l.Seq] = pendingLine{seq: l.Seq, hash: l.hash, at: l.at}
	}

	if v.overlapsPeriod(l.happenedAt, l.happenedAt) {
		r.seqsInPeriod = r.seqsInPeriod.extendToCover(seqRange{first: l.Seq, last: l.Seq})
	}
}

// verifyDigestBlock checks the lines of a digest. If some are absent, the others can only be compared with the short
// checks, and do not count as verified.
func (v *Verifier) verifyDigestBlock(r *proxyRun, b *digestBlock) {
	d := b.digest
	b.digest = nil
	lines := v.pending.takeRange(r, b.covers)
	hashes := make([]byte, 0, len(lines)*sha256.Size)
	changed := false

	for _, l := range lines {
		if conflicting, ok := r.conflictingLines[l.seq]; ok {
			delete(r.conflictingLines, l.seq)
			if !d.MatchesLineCheck(l.seq, l.hash[:]) {
				l, conflicting = conflicting, l
			}
			v.reportProblem(Conflict, r, lineRef{seq: l.seq, at: conflicting.at},
				"was inserted: it differs from the line with the same stream and number at %s", l.at)
		}

		listed := d.MatchesLineCheck(l.seq, l.hash[:])
		if !listed && !l.reported {
			v.reportProblem(Changed, r, lineRef{seq: l.seq, at: l.at},
				"was changed: it does not match the digest at %s", b.line.at)
		}

		changed = changed || !listed
		hashes = append(hashes, l.hash[:]...)
	}

	if changed || uint64(len(lines)) < b.covers.size() || !b.trusted {
		return
	}
	if !d.Matches(hashes) {
		v.reportProblem(Changed, b.writer, b.line, "was changed, or one of the lines %d to %d that its digest covers",
			d.First, d.Last)
		return
	}

	for _, l := range lines {
		r.getOrAddChunk(l.seq).verified |= seqBitMask(l.seq)
	}
	b.writer.getOrAddChunk(b.line.seq).verified |= seqBitMask(b.line.seq)
}

// verifyRemainingBlocks checks the digests that have waited until the end, and the conflicting lines that no digest
// has checked.
func (v *Verifier) verifyRemainingBlocks(r *proxyRun) {
	// Each line is checked once, and only a digest that has all its lines can verify it. So those go first.
	for _, b := range r.blocks {
		if b.digest != nil && b.missingLines == 0 {
			v.verifyDigestBlock(r, b)
		}
	}
	for _, b := range r.blocks {
		if b.digest != nil {
			v.verifyDigestBlock(r, b)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(r.conflictingLines)) {
		v.reportProblem(Conflict, r, lineRef{seq: seq, at: r.conflictingLines[seq].at},
			"differs from another line with the same stream and number")
	}
}

// checkDigestCoverage finds lines that should have a digest, and counts the others that are not verified.
func (v *Verifier) checkDigestCoverage(r *proxyRun) {
	if r.scope.isEmpty() {
		return
	}

	wholeRun := lineRef{seq: max(r.first.seq, r.scope.first), at: r.first.at}
	hasStart := r.start.seq > 0
	usesDigests := r.hasDigests || r.announcesDigests
	digestsMayBeGone := !hasStart && (r.expiredTo > 0 || len(r.absenceNotes) > 0 || v.mayAllDigestsHaveExpired(r))
	neverHadDigests := !r.hasDigests && !digestsMayBeGone
	followsRunWithDigests := r.follows != nil && r.follows.hasDigests
	cannotBeSigned := r.newerVersionLine.seq > 0 || (neverHadDigests && !r.announcesDigests)
	stopHasNoDigest := r.stop.seq > 0 && !r.stopHasDigest

	switch {
	case r.newerVersionLine.seq > 0 && (len(r.blocks) > 0 || !r.hasDigests):
		v.reportProblem(Changed, r, r.newerVersionLine,
			"was changed: it has another version than the other lines of its run")
	case r.hasProblem():
	case hasStart && r.hasDigests && !r.announcesDigests:
		v.reportProblem(Changed, r, r.start, "was changed: it does not announce the digests of its run")
	case followsRunWithDigests && !hasStart && neverHadDigests:
		v.reportProblem(Inserted, r, wholeRun, "belongs to no run that has started")
	case v.keys != nil && cannotBeSigned:
		v.reportProblem(Signature, r, wholeRun, "begins a run without digests that the given keys could verify")
	case stopHasNoDigest && usesDigests && r.newerVersionLine.seq == 0:
		v.reportProblem(Changed, r, r.stop, "was changed: it lacks its digest")
	default:
		v.reportLinesWithoutDigest(r)
	}

	inPeriod, verified := r.countLinesInPeriod()
	switch unverified := inPeriod - verified; {
	case unverified == 0 || r.hasProblem():
	case v.mayAllDigestsHaveExpired(r):
		v.reportDoubt(Unverified, r, r.first, "%s: the log has neither the start of this run nor a digest of it",
			describeUnverifiedLines(r, unverified))
	case !usesDigests:
		v.reportDoubt(Unverified, r, r.first, "%s is without digests: only the sequence of its %s was checked",
			r.id, english.Count(inPeriod, "line"))
	case r.seqsInPeriod.first > r.digestedTo, r.seqsInPeriod.last > r.digestedTo && !r.isVerified(r.seqsInPeriod.last):
		v.reportDoubt(Unverified, r, r.last,
			"%s, and no digest covers the lines from %d on: it is still to come, or the proxy died with its journal or just after it wrote them, or the end was removed",
			describeUnverifiedLines(r, unverified), r.digestedTo+1)
	default:
		v.reportDoubt(Unverified, r, r.first, "%s: the digests also cover lines that are absent",
			describeUnverifiedLines(r, unverified))
	}
}

// describeUnverifiedLines begins the text of a doubt about some lines of a run.
func describeUnverifiedLines(r *proxyRun, lines int64) string {
	if lines == 1 {
		return fmt.Sprintf("1 line of %s is not verified", r.id)
	}
	return fmt.Sprintf("%d lines of %s are not verified", lines, r.id)
}

// mayAllDigestsHaveExpired reports whether expiry can have left a run of a file with only the lines after its latest
// digest.
func (v *Verifier) mayAllDigestsHaveExpired(r *proxyRun) bool {
	hasDigestStartOrStop := r.hasDigests || r.start.seq > 0 || r.stop.seq > 0
	if v.topic != nil || hasDigestStartOrStop || !r.mayStartHaveExpired() {
		return false
	}
	return r.first.seq > 1 && r.lineCount <= auditdigest.MaxLines
}

// reportLinesWithoutDigest finds a line between two digests that neither covers. The digests of a run leave no number
// out, so that has a reason only if the digest's own line is absent.
func (v *Verifier) reportLinesWithoutDigest(r *proxyRun) {
	next := r.first.seq
	for _, b := range r.blocks {
		uncovered := seqRange{first: next, last: b.covers.first - 1}.intersect(r.scope)
		next = max(next, b.covers.last+1)
		if uncovered.isEmpty() || len(r.missingSeqsIn(seqRange{first: uncovered.first, last: b.covers.first})) > 0 {
			continue
		}
		at := lineRef{seq: uncovered.first, at: b.line.at}
		for _, l := range v.pending.takeRange(r, seqRange{first: uncovered.first, last: uncovered.first}) {
			at.at = l.at
		}
		v.reportProblem(Changed, r, at, "has no digest, although later lines have one")
	}
}
