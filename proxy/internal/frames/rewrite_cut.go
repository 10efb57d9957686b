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

// cutter builds new batches for partitions from the pieces of a decision. Its cost is proportional to the number of
// batches and pieces, because it never expands a range of offsets.
type cutter struct {
	pieces []policy.Piece // pieces that are not used up
	at     int64          // next offset within pieces[0]
	renew  bool           // the request may renew locks
	copied int            // bytes of tags copied so far, in all partitions
	out    codec.Array[codec.AckBatch]

	overlaps []policy.Piece // the pieces that overlap one batch, cut to its limits
	types    []byte         // acknowledgement types of the part that is being written
}

func (c *cutter) batches(in codec.Array[codec.AckBatch], pieces []policy.Piece) (codec.Array[codec.AckBatch], error) {
	c.pieces = pieces
	c.out = codec.Array[codec.AckBatch]{}
	if len(pieces) > 0 {
		c.at = pieces[0].First
	}
	var last *codec.AckBatch
	for b := range in.All() {
		if err := c.batch(last, b.FirstOffset); err != nil {
			return c.out, err
		}
		last = &b
	}
	if err := c.batch(last, math.MinInt64); err != nil {
		return c.out, err
	}
	if len(c.pieces) > 0 {
		return c.out, fmt.Errorf("%w: a piece from offset %d on that was not asked", ErrDecision, c.at)
	}
	return c.out, nil
}

// batch writes what is left of b (nil: none). next is where the following batch begins. If that is also b's last
// offset, the offset belongs to the following batch: brokers apply the later type, and the decision is about that one.
func (c *cutter) batch(b *codec.AckBatch, next int64) error {
	if b == nil {
		return nil
	}
	if b.LastOffset == next {
		if b.FirstOffset == b.LastOffset {
			return nil
		}
		b.LastOffset--
		if len(b.Types) > 1 {
			b.Types = b.Types[:len(b.Types)-1]
		}
	}
	edited, err := c.overlap(*b)
	switch {
	case err != nil:
		return err
	case edited:
		return c.cut(*b)
	}
	c.out.Append(*b)
	return nil
}

// overlap collects the pieces that cover b, and reports whether any of them is edited. A piece may extend over several
// batches.
func (c *cutter) overlap(b codec.AckBatch) (edited bool, err error) {
	n := len(b.Types)
	hasValidTypeCount := n == 1 || (n > 1 && uint64(b.LastOffset)-uint64(b.FirstOffset) == uint64(n-1))
	if !hasValidTypeCount || b.FirstOffset > b.LastOffset {
		return false, fmt.Errorf("%w: batch %d-%d with %d types is malformed", ErrDecision, b.FirstOffset, b.LastOffset, n)
	}
	c.overlaps = c.overlaps[:0]
	for first := b.FirstOffset; ; {
		if len(c.pieces) == 0 || c.at != first {
			return false, fmt.Errorf("%w: no piece begins at offset %d", ErrDecision, first)
		}
		p := c.pieces[0]
		p.First = first
		p.Last = min(p.Last, b.LastOffset)
		if err = c.check(b, &p); err != nil {
			return false, err
		}
		edited = edited || editedPiece(&p)
		c.overlaps = append(c.overlaps, p)
		c.advance(p.Last)
		if p.Last == b.LastOffset {
			return edited, nil
		}
		first = p.Last + 1
	}
}

// advance marks the pieces as used up to last, which lies in the first piece. It never computes last + 1 at the end of
// a piece, because last may be the highest possible offset.
func (c *cutter) advance(last int64) {
	if last < c.pieces[0].Last {
		c.at = last + 1
	} else if c.pieces = c.pieces[1:]; len(c.pieces) > 0 {
		c.at = c.pieces[0].First
	}
}

// check compares a piece with what b asks for, and makes sure that brokers accept its type (KIP-932, KIP-1222).
func (c *cutter) check(b codec.AckBatch, p *policy.Piece) error {
	asked := b.Types
	if len(asked) > 1 && p.First <= p.Last {
		asked = asked[p.First-b.FirstOffset : p.Last-b.FirstOffset+1]
	}
	highest := policy.Reject
	if c.renew {
		highest = policy.Renew
	}
	changesType := !p.Withheld && p.Forwarded != p.Asked
	switch {
	case p.Last < p.First || !uniform(asked, byte(p.Asked)):
		return fmt.Errorf("%w: offsets %d-%d do not ask %d", ErrDecision, p.First, p.Last, p.Asked)
	case changesType && (p.Forwarded < policy.Gap || p.Forwarded > highest):
		return fmt.Errorf("%w: type %d for offsets %d-%d", ErrDecision, p.Forwarded, p.First, p.Last)
	}
	return nil
}

func uniform(types []byte, t byte) bool { return bytes.Count(types, []byte{t}) == len(types) }

// cut writes the forwarded pieces of b. If b has one type for each offset, adjacent pieces stay in one batch. If b has
// a single type for all offsets, each type gets its own batch.
func (c *cutter) cut(b codec.AckBatch) error {
	perOffset := len(b.Types) > 1
	tags := -1 // not counted yet
	part := codec.AckBatch{Tags: b.Tags}
	c.types = c.types[:0]
	for _, p := range c.overlaps {
		if p.Withheld {
			continue
		}
		t := byte(p.Forwarded)
		n := 1
		isAdjacent := len(c.types) > 0 && part.LastOffset+1 == p.First
		joins := isAdjacent && (perOffset || c.types[0] == t)
		if !joins {
			if c.write(part) {
				if tags < 0 {
					tags = tagBytes(b.Tags)
				}
				c.copied += tags
				if c.copied > maxTagCopies {
					return fmt.Errorf("unknown tags of a batch that is cut would take more than %d bytes", maxTagCopies)
				}
			}
			part.FirstOffset = p.First
		}
		if perOffset {
			n = int(p.Last-p.First) + 1
		}
		for ; n > 0 && (perOffset || !joins); n-- {
			c.types = append(c.types, t)
		}
		part.LastOffset = p.Last
	}
	c.write(part)
	return nil
}

// write finishes a part, if there is one. If all offsets have the same type, that type is written only once.
func (c *cutter) write(part codec.AckBatch) bool {
	if len(c.types) == 0 {
		return false
	}
	part.Types = c.types
	if uniform(c.types, c.types[0]) {
		part.Types = c.types[:1]
	}
	c.out.Append(part)
	c.types = c.types[:0]
	return true
}

// tagBytes returns roughly how many bytes a section of tags occupies.
func tagBytes(tags codec.Tags) int {
	n := 0
	for _, data := range tags.All() {
		n += 2 + len(data)
	}
	return n
}
