package frames

import (
	"bytes"
	"fmt"
	"math"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// maxTagCopies limits the bytes of unknown tags that are copied. When a batch is cut, each part gets a copy of its
// tags, and their length is up to the peer. Today no batch has tags.
const maxTagCopies = 1 << 20

// batchSplitter builds new batches for partitions from the pieces of a decision. Its cost is proportional to the number
// of batches and pieces, because it never expands a range of offsets.
type batchSplitter struct {
	pieces         []policy.Piece // pieces that are not used up
	nextOffset     int64          // next offset within pieces[0]
	allowsRenew    bool           // the request may renew locks
	copiedTagBytes int            // bytes of tags copied so far, in all partitions
	out            codec.Array[codec.AckBatch]

	overlaps []policy.Piece // the pieces that overlap one batch, cut to its limits
	types    []byte         // acknowledgement types of the part that is being written
}

func (s *batchSplitter) splitBatches(
	in codec.Array[codec.AckBatch],
	pieces []policy.Piece,
) (codec.Array[codec.AckBatch], error) {
	s.pieces = pieces
	s.out = codec.Array[codec.AckBatch]{}
	if len(pieces) > 0 {
		s.nextOffset = pieces[0].First
	}

	var last *codec.AckBatch
	for b := range in.All() {
		if err := s.rewriteBatch(last, b.FirstOffset); err != nil {
			return s.out, err
		}
		last = &b
	}

	if err := s.rewriteBatch(last, math.MinInt64); err != nil {
		return s.out, err
	}
	if len(s.pieces) > 0 {
		return s.out, fmt.Errorf("%w: a piece from offset %d on that was not asked", ErrDecision, s.nextOffset)
	}
	return s.out, nil
}

// rewriteBatch writes what is left of b (nil: none). If nextBatchFirstOffset is also b's last
// offset, the offset belongs to the following batch: brokers apply the later type, and the decision is about that one.
func (s *batchSplitter) rewriteBatch(b *codec.AckBatch, nextBatchFirstOffset int64) error {
	if b == nil {
		return nil
	}

	if b.LastOffset == nextBatchFirstOffset {
		if b.FirstOffset == b.LastOffset {
			return nil
		}
		b.LastOffset--
		if len(b.Types) > 1 {
			b.Types = b.Types[:len(b.Types)-1]
		}
	}

	edited, err := s.collectOverlappingPieces(*b)
	switch {
	case err != nil:
		return err
	case edited:
		return s.writeForwardedPieces(*b)
	}

	s.out.Append(*b)
	return nil
}

// collectOverlappingPieces collects the pieces that cover b, and reports whether any of them is edited. A piece may
// extend over several batches.
func (s *batchSplitter) collectOverlappingPieces(b codec.AckBatch) (edited bool, err error) {
	n := len(b.Types)
	hasValidTypeCount := n == 1 || (n > 1 && uint64(b.LastOffset)-uint64(b.FirstOffset) == uint64(n-1))
	if !hasValidTypeCount || b.FirstOffset > b.LastOffset {
		return false,
			fmt.Errorf("%w: batch %d-%d with %d types is malformed", ErrDecision, b.FirstOffset, b.LastOffset, n)
	}

	s.overlaps = s.overlaps[:0]
	for first := b.FirstOffset; ; {
		if len(s.pieces) == 0 || s.nextOffset != first {
			return false, fmt.Errorf("%w: no piece begins at offset %d", ErrDecision, first)
		}

		p := s.pieces[0]
		p.First = first
		p.Last = min(p.Last, b.LastOffset)

		if err = s.validatePiece(b, &p); err != nil {
			return false, err
		}

		edited = edited || isPieceEdited(&p)
		s.overlaps = append(s.overlaps, p)
		s.consumePiecesUpTo(p.Last)

		if p.Last == b.LastOffset {
			return edited, nil
		}
		first = p.Last + 1
	}
}

// consumePiecesUpTo marks the pieces as used up to last, which lies in the first piece. It never computes last + 1 at
// the end of a piece, because last may be the highest possible offset.
func (s *batchSplitter) consumePiecesUpTo(last int64) {
	if last < s.pieces[0].Last {
		s.nextOffset = last + 1
	} else if s.pieces = s.pieces[1:]; len(s.pieces) > 0 {
		s.nextOffset = s.pieces[0].First
	}
}

// validatePiece compares a piece with what b asks for, and makes sure that brokers accept its type (KIP-932, KIP-1222).
func (s *batchSplitter) validatePiece(b codec.AckBatch, p *policy.Piece) error {
	ackTypes := b.Types
	if len(ackTypes) > 1 && p.First <= p.Last {
		ackTypes = ackTypes[p.First-b.FirstOffset : p.Last-b.FirstOffset+1]
	}

	highest := policy.Reject
	if s.allowsRenew {
		highest = policy.Renew
	}

	changesType := !p.Withheld && p.Forwarded != p.Asked
	switch {
	case p.Last < p.First || !allTypesEqual(ackTypes, byte(p.Asked)):
		return fmt.Errorf("%w: offsets %d-%d do not ask %d", ErrDecision, p.First, p.Last, p.Asked)
	case changesType && (p.Forwarded < policy.Gap || p.Forwarded > highest):
		return fmt.Errorf("%w: type %d for offsets %d-%d", ErrDecision, p.Forwarded, p.First, p.Last)
	}
	return nil
}

func allTypesEqual(types []byte, t byte) bool { return bytes.Count(types, []byte{t}) == len(types) }

// writeForwardedPieces writes the forwarded pieces of b. If b has one type for each offset, adjacent pieces stay in one
// batch. If b has a single type for all offsets, each type gets its own batch.
func (s *batchSplitter) writeForwardedPieces(b codec.AckBatch) error {
	perOffset := len(b.Types) > 1
	tags := -1 // not counted yet
	part := codec.AckBatch{Tags: b.Tags}
	s.types = s.types[:0]
	for _, p := range s.overlaps {
		if p.Withheld {
			continue
		}

		t := byte(p.Forwarded)
		n := 1
		isAdjacent := len(s.types) > 0 && part.LastOffset+1 == p.First

		joins := isAdjacent && (perOffset || s.types[0] == t)
		if !joins {
			if s.flushPart(part) {
				if tags < 0 {
					tags = estimateTagBytes(b.Tags)
				}
				s.copiedTagBytes += tags
				if s.copiedTagBytes > maxTagCopies {
					return fmt.Errorf("unknown tags of a batch that is cut would take more than %d bytes", maxTagCopies)
				}
			}
			part.FirstOffset = p.First
		}

		if perOffset {
			n = int(p.Last-p.First) + 1
		}

		for ; n > 0 && (perOffset || !joins); n-- {
			s.types = append(s.types, t)
		}
		part.LastOffset = p.Last
	}

	s.flushPart(part)
	return nil
}

// flushPart finishes a part, if there is one. If all offsets have the same type, that type is written only once.
func (s *batchSplitter) flushPart(part codec.AckBatch) (hadPart bool) {
	if len(s.types) == 0 {
		return false
	}
	part.Types = s.types
	if allTypesEqual(s.types, s.types[0]) {
		part.Types = s.types[:1]
	}
	s.out.Append(part)
	s.types = s.types[:0]
	return true
}

// estimateTagBytes returns roughly how many bytes a section of tags occupies.
func estimateTagBytes(tags codec.Tags) int {
	n := 0
	for _, data := range tags.All() {
		n += 2 + len(data)
	}
	return n
}
