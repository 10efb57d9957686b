package verify

import (
	"crypto/sha256"
	"maps"
	"math/bits"
	"slices"
)

const (
	chunkSize = 64
	// Above maxPending lines that wait for a digest, the Verifier evicts the hashes of lines whose digest is overdue.
	maxPending = 1 << 19
	// overdueAfter is a distance in lines. It is more than a digest covers, plus what a proxy sends to Kafka at a time.
	overdueAfter = 6000
)

// seqSet tracks which sequence numbers of a run are present, in the period, and verified.
type seqSet struct {
	lineCount int64
	chunks    map[uint64]*chunk
	afterHole map[uint64]Position // the lines whose predecessor is absent so far
}

// chunk has chunkSize consecutive numbers. Each mask has a bit for each.
type chunk struct {
	fingerprints                [chunkSize]uint32
	present, inPeriod, verified uint64
	pending                     []packedLine   // the lines that no digest has checked
	waiting                     []*digestBlock // digests that lack some of its lines so far
}

// pendingLine is a line that waits for its digest.
type pendingLine struct {
	seq      uint64
	hash     [sha256.Size]byte
	at       Position
	reported bool // it is known to be changed
}

// packedLine is a pendingLine in a chunk. A fleet has millions, so it is small, and has no pointer for the garbage
// collector to follow.
type packedLine struct {
	hash     [sha256.Size]byte
	number   int64  // Position.Number
	input    uint32 // its position in pendingLines.inputs
	slot     uint8  // its position in the chunk
	reported bool
}

func seqBitMask(seq uint64) uint64 { return 1 << (seq % chunkSize) }

// getOrAddChunk returns the chunk for a number, which is new if there was none.
func (s *seqSet) getOrAddChunk(seq uint64) *chunk {
	c := s.chunks[seq/chunkSize]
	if c != nil {
		return c
	}
	if s.chunks == nil {
		s.chunks = map[uint64]*chunk{}
		s.afterHole = map[uint64]Position{}
	}
	c = new(chunk)
	s.chunks[seq/chunkSize] = c
	return c
}

// fingerprintAt returns the fingerprint of a line, or 0 if the line is absent.
func (s *seqSet) fingerprintAt(seq uint64) uint32 {
	if c := s.chunks[seq/chunkSize]; c != nil {
		return c.fingerprints[seq%chunkSize]
	}
	return 0
}

func (s *seqSet) hasSeq(seq uint64) bool { return s.fingerprintAt(seq) != 0 }

func (s *seqSet) isVerified(seq uint64) bool {
	c := s.chunks[seq/chunkSize]
	return c != nil && c.verified&seqBitMask(seq) != 0
}

// countLinesInPeriod returns how many lines are in the period, and how many of those are verified.
func (s *seqSet) countLinesInPeriod() (inPeriod, verified int64) {
	for _, c := range s.chunks {
		inPeriod += int64(bits.OnesCount64(c.inPeriod))
		verified += int64(bits.OnesCount64(c.inPeriod & c.verified))
	}
	return inPeriod, verified
}

// findHoles returns the sequence numbers from 1 to last that are absent, in order.
func (s *seqSet) findHoles(last uint64) (holes []seqRange) {
	next := uint64(1)
	for _, key := range slices.Sorted(maps.Keys(s.chunks)) {
		for present := s.chunks[key].present; present != 0; present &= present - 1 {
			seq := key*chunkSize + uint64(bits.TrailingZeros64(present))
			if seq > next {
				holes = append(holes, seqRange{first: next, last: seq - 1})
			}
			next = seq + 1
		}
	}

	if next <= last {
		holes = append(holes, seqRange{first: next, last: last})
	}
	return holes
}

// markLinePresent stores a new line, and checks the digests that have waited for it.
func (v *Verifier) markLinePresent(l *line) {
	r := l.run
	c := r.getOrAddChunk(l.Seq)
	r.lineCount++
	c.present |= seqBitMask(l.Seq)
	c.fingerprints[l.Seq%chunkSize] = v.fingerprintFromHash(l.hash)

	if v.overlapsPeriod(l.happenedAt, l.happenedAt) {
		c.inPeriod |= seqBitMask(l.Seq)
	}

	delete(r.afterHole, l.Seq+1)
	if !r.hasSeq(l.Seq-1) && l.Seq > r.expiredTo { // holes among expired records are countless, and need no position
		r.afterHole[l.Seq] = l.at
	}

	v.pending.add(c, l)
	for _, b := range c.waiting {
		if b.covers.contains(l.Seq) && b.missingLines > 0 {
			b.missingLines--
			if b.isReadyToVerify() {
				v.verifyDigestBlock(r, b)
			}
		}
	}
}

// pendingLines limits the memory for lines whose digest never comes: it has expired, or the run has none.
type pendingLines struct {
	count  int
	inputs []*Input
	oldest []pendingChunk // in the order in which they got a pending line
}

type pendingChunk struct {
	run *proxyRun
	seq uint64 // a number in the chunk
	*chunk
}

func (p *pendingLines) add(c *chunk, l *line) {
	if len(c.pending) == 0 {
		p.evictOverdue()
		// A pipe may have the partitions of a topic one after the other. Then no digest is overdue.
		if l.at.In.Ordered || l.at.In.Log.Topic {
			p.oldest = append(p.oldest, pendingChunk{run: l.run, seq: l.Seq, chunk: c})
		}
	}

	in := l.at.In
	if in.inputIndex == 0 {
		p.inputs = append(p.inputs, in)
		in.inputIndex = uint32(len(p.inputs))
	}

	c.pending = append(c.pending, packedLine{
		hash:     l.hash,
		number:   l.at.Number,
		input:    in.inputIndex - 1,
		slot:     uint8(l.Seq % chunkSize),
		reported: l.damage != "",
	})
	p.count++
}

// evictOverdue looks at a few of the oldest chunks, which is more than are added meanwhile.
func (p *pendingLines) evictOverdue() {
	for range 4 {
		if len(p.oldest) == 0 || (len(p.oldest[0].pending) > 0 && p.count <= maxPending) {
			return
		}

		c := p.oldest[0]
		p.oldest = p.oldest[1:]
		if len(c.pending) == 0 {
			continue
		}

		distance := max(c.seq, c.run.lastRead.seq) - min(c.seq, c.run.lastRead.seq)
		withoutDigests := c.run.start.seq > 0 && !c.run.announcesDigests
		if distance < overdueAfter && !withoutDigests {
			p.oldest = append(p.oldest, c)
			continue
		}

		p.count -= len(c.pending)
		c.pending = nil
	}
}

// takeRange removes and returns the pending lines among a range of sequence numbers, in order.
func (p *pendingLines) takeRange(r *proxyRun, s seqRange) []pendingLine {
	var taken []pendingLine
	for key := s.first / chunkSize; key <= s.last/chunkSize; key++ {
		c := r.chunks[key]
		if c == nil {
			continue
		}

		var kept []packedLine
		for _, l := range c.pending {
			if seq := key*chunkSize + uint64(l.slot); s.contains(seq) {
				taken = append(taken, pendingLine{
					seq:      seq,
					hash:     l.hash,
					at:       Position{In: p.inputs[l.input], Number: l.number},
					reported: l.reported,
				})
			} else {
				kept = append(kept, l)
			}
		}

		c.pending = kept
	}

	p.count -= len(taken)
	slices.SortFunc(taken, func(a, b pendingLine) int { return int(a.seq - b.seq) })
	return taken
}
