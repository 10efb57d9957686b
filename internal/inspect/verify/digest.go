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
)

// block is a digest with the sequence numbers that it covers.
type block struct {
	of     *run
	covers span
	writer *run // after a crash, it is the next run
	line   mark // the line that has the digest

	digest  *auditdigest.Digest // nil once its lines are checked
	trusted bool                // it has a valid signature, or none is required
	named   bool                // its first hole is reported, although a gap event encloses it
	lacks   int                 // covered lines that have not come yet
}

// ready reports whether the lines can be checked now. A digest from after a crash waits until the end: it may repeat a part of
// the run's own last digest, which needs the same hashes.
func (b *block) ready() bool { return b.lacks == 0 && b.writer == b.of }

// sortBlocks puts the blocks of a run in order, and removes those whose lines another covers too.
func (r *run) sortBlocks() {
	slices.SortStableFunc(r.blocks, func(a, b *block) int {
		return cmp.Or(cmp.Compare(a.covers.first, b.covers.first), cmp.Compare(b.covers.last, a.covers.last))
	})
	covered := uint64(0)
	r.blocks = slices.DeleteFunc(r.blocks, func(b *block) bool {
		repeats := b.covers.last <= covered && b.writer != r
		covered = max(covered, b.covers.last)
		return repeats
	})
}

// maxConflictingLines limits, in each run, the lines that reuse a sequence number and wait for a digest.
const maxRivals = 1000

func (v *Verifier) addDigest(l *line) {
	writer := l.run
	writer.digested = true
	d, err := auditdigest.Parse(l.text)
	if errors.Is(err, auditdigest.ErrNewer) {
		writer.newer = l.mark()
		if v.overlaps(l.happened, l.happened) {
			v.counts.Newer++
		}
		return
	}
	if err != nil {
		v.problem(Changed, writer, l.mark(), "was changed: %v", err)
		return
	}
	b := &block{covers: span{d.First, d.Last}, writer: writer, line: l.mark(), digest: d}
	b.trusted = v.keys == nil || slices.ContainsFunc(v.keys, d.SignedBy)
	switch {
	case b.trusted:
	case d.Signature == nil:
		v.problem(Signature, writer, l.mark(), "has a digest without a signature")
	default:
		v.problem(Signature, writer, l.mark(), "has a digest that none of the given keys has signed (it names the key %s)", d.KeyID)
	}
	if l.Seq == writer.stop.seq {
		writer.sealed = true
	}
	// A proxy sends a digest to Kafka only after all earlier lines.
	writer.sentTo = max(writer.sentTo, l.Seq)

	if bytes.Contains(l.text, []byte(`"unconfirmed":true`)) {
		v.unconfirmed = append(v.unconfirmed, b)
		return
	}
	v.addBlock(b)
}

// addUnconfirmed takes the digests of lines that were on their way at a crash. They prove nothing about a sink that lacks
// these lines, whose events the next run has written again. So they count only if the lines are there.
func (v *Verifier) addUnconfirmed() {
	for _, b := range v.unconfirmed {
		if r := v.byID[b.digest.Stream]; r != nil && r.has(b.covers.last) {
			v.addBlock(b)
		}
	}
	v.unconfirmed = nil
}

// addBlock gives a digest to the run whose lines it covers.
func (v *Verifier) addBlock(b *block) {
	d := b.digest
	writer := b.writer
	r := v.run(d.Stream)
	b.of = r
	r.blocks = append(r.blocks, b)
	if r != writer {
		writer.recovered = append(writer.recovered, b)
	}
	r.digested = true
	r.digestedTo = max(r.digestedTo, d.Last)
	r.sentTo = max(r.sentTo, d.Last)
	r.keyID = cmp.Or(r.keyID, d.KeyID)
	r.claim(d.Last, b.line)
	for seq := d.First; seq <= d.Last; seq++ {
		if r.has(seq) {
			continue
		}
		b.lacks++
		c := r.chunk(seq)
		if len(c.waiting) == 0 || c.waiting[len(c.waiting)-1] != b {
			c.waiting = append(c.waiting, b)
		}
	}
	if b.ready() {
		v.settle(r, b)
	}
}

// addConflictingLine records a line that differs from an earlier one with its sequence number. If the digest is still to come, it will show which of the two is wrong.
func (v *Verifier) addRival(l *line) {
	r := l.run
	_, third := r.rivals[l.Seq]
	waits := slices.ContainsFunc(r.chunk(l.Seq).pending, func(p packedLine) bool { return uint64(p.slot) == l.Seq%chunkSize })
	if third || !waits || len(r.rivals) >= maxRivals {
		v.problem(Conflict, r, l.mark(), "differs from another line with the same stream and number")
	} else {
		if r.rivals == nil {
			r.rivals = map[uint64]pendingLine{}
		}
		r.rivals[l.Seq] = pendingLine{seq: l.Seq, hash: l.hash, at: l.at}
	}
	if v.overlaps(l.happened, l.happened) {
		r.during = r.during.hull(span{l.Seq, l.Seq})
	}
}

// settle checks the lines of a digest. If some are absent, the others can only be compared with the short checks, and do
// not count as verified.
func (v *Verifier) settle(r *run, b *block) {
	d := b.digest
	b.digest = nil
	lines := v.pending.take(r, b.covers)
	hashes := make([]byte, 0, len(lines)*sha256.Size)
	changed := false
	for _, l := range lines {
		if rival, ok := r.rivals[l.seq]; ok {
			delete(r.rivals, l.seq)
			if !d.Lists(l.seq, l.hash[:]) {
				l, rival = rival, l
			}
			v.problem(Conflict, r, mark{seq: l.seq, at: rival.at}, "was inserted: it differs from the line with the same stream and number at %s", l.at)
		}
		listed := d.Lists(l.seq, l.hash[:])
		if !listed && !l.reported {
			v.problem(Changed, r, mark{seq: l.seq, at: l.at}, "was changed: it does not match the digest at %s", b.line.at)
		}
		changed = changed || !listed
		hashes = append(hashes, l.hash[:]...)
	}
	if changed || uint64(len(lines)) < b.covers.size() || !b.trusted {
		return
	}
	if !d.Matches(hashes) {
		v.problem(Changed, b.writer, b.line, "was changed, or one of the lines %d to %d that its digest covers", d.First, d.Last)
		return
	}
	for _, l := range lines {
		r.chunk(l.seq).verified |= bit(l.seq)
	}
	b.writer.chunk(b.line.seq).verified |= bit(b.line.seq)
}

// settleIncomplete checks the digests that still lack lines, and the conflicting lines that no digest has checked.
func (v *Verifier) settleIncomplete(r *run) {
	for _, b := range r.blocks {
		if b.digest != nil {
			v.settle(r, b)
		}
	}
	for _, seq := range slices.Sorted(maps.Keys(r.rivals)) {
		v.problem(Conflict, r, mark{seq: seq, at: r.rivals[seq].at}, "differs from another line with the same stream and number")
	}
}

// judgeCoverage finds lines that should have a digest, and counts the others that are not verified.
func (v *Verifier) judgeCoverage(r *run) {
	if r.scope.empty() {
		return
	}
	wholeRun := mark{seq: max(r.first.seq, r.scope.first), at: r.first.at}
	hasStart := r.start.seq > 0
	usesDigests := r.digested || r.announced
	digestsMayBeGone := !hasStart && (r.expiredTo > 0 || len(r.absent) > 0 || v.betweenDigests(r))
	neverHadDigests := !r.digested && !digestsMayBeGone
	followsRunWithDigests := r.follows != nil && r.follows.digested
	cannotBeSigned := r.newer.seq > 0 || neverHadDigests && !r.announced
	stopHasNoDigest := r.stop.seq > 0 && !r.sealed

	switch {
	case r.newer.seq > 0 && (len(r.blocks) > 0 || !r.digested):
		v.problem(Changed, r, r.newer, "was changed: it has another version than the other lines of its run")
	case r.hasProblem():
	case hasStart && r.digested && !r.announced:
		v.problem(Changed, r, r.start, "was changed: it does not announce the digests of its run")
	case followsRunWithDigests && !hasStart && neverHadDigests:
		v.problem(Inserted, r, wholeRun, "belongs to no run that has started")
	case v.keys != nil && cannotBeSigned:
		v.problem(Signature, r, wholeRun, "begins a run without digests that the given keys could verify")
	case stopHasNoDigest && usesDigests && r.newer.seq == 0:
		v.problem(Changed, r, r.stop, "was changed: it lacks its digest")
	default:
		v.findUncovered(r)
	}

	inPeriod, verified := r.count()
	switch unverified := inPeriod - verified; {
	case unverified == 0 || r.hasProblem():
	case v.betweenDigests(r):
		v.doubt(Unverified, r, r.first, "%s: the log has neither the start of this run nor a digest of it", notVerified(r, unverified))
	case !usesDigests:
		v.doubt(Unverified, r, r.first, "%s is without digests: only the sequence of its %d lines was checked", r.id, inPeriod)
	case r.during.first > r.digestedTo, r.during.last > r.digestedTo && !r.isVerified(r.during.last):
		v.doubt(Unverified, r, r.last, "%s, and no digest covers the lines from %d on: it is still to come, or the proxy died with its journal or just after it wrote them, or the end was removed", notVerified(r, unverified), r.digestedTo+1)
	default:
		v.doubt(Unverified, r, r.first, "%s: the digests also cover lines that are absent", notVerified(r, unverified))
	}
}

// notVerified begins the text of a doubt about some lines of a run.
func notVerified(r *run, lines int64) string {
	if lines == 1 {
		return fmt.Sprintf("1 line of %s is not verified", r.id)
	}
	return fmt.Sprintf("%d lines of %s are not verified", lines, r.id)
}

// betweenDigests reports whether expiry can have left a run of a file with only the lines after its latest digest.
func (v *Verifier) betweenDigests(r *run) bool {
	hasDigestStartOrStop := r.digested || r.start.seq > 0 || r.stop.seq > 0
	if v.topic != nil || hasDigestStartOrStop || !r.mayBeginLate() {
		return false
	}
	return r.first.seq > 1 && r.lines <= auditdigest.MaxLines
}

// findUncovered finds a line between two digests that neither covers. The digests of a run leave no number out, so that
// has a reason only if the digest's own line is absent.
func (v *Verifier) findUncovered(r *run) {
	next := r.first.seq
	for _, b := range r.blocks {
		uncovered := span{next, b.covers.first - 1}.within(r.scope)
		next = max(next, b.covers.last+1)
		if uncovered.empty() || len(r.holesIn(span{uncovered.first, b.covers.first})) > 0 {
			continue
		}
		at := mark{seq: uncovered.first, at: b.line.at}
		for _, l := range v.pending.take(r, span{uncovered.first, uncovered.first}) {
			at.at = l.at
		}
		v.problem(Changed, r, at, "has no digest, although later lines have one")
	}
}
