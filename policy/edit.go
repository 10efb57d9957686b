package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
)

// pieceEditor applies the edits of one verdict, partition by partition.
type pieceEditor struct {
	policy, reason  string
	edits           []*Edit // for the current partition, in order
	boundaries      []int64 // offsets at which an edit begins, or that follow the end of an edit
	remainingPieces int
	pieceEdits      int
}

// applyEdits returns new pieces with the edits applied. It does not change old.
func (e *pieceEditor) applyEdits(old []Piece) ([]Piece, error) {
	e.boundaries = e.boundaries[:0]
	for _, edit := range e.edits {
		e.boundaries = append(e.boundaries, edit.First)
		if edit.Last < math.MaxInt64 {
			e.boundaries = append(e.boundaries, edit.Last+1)
		}
	}

	slices.Sort(e.boundaries)
	pieces, err := e.splitAtEditBoundaries(old)
	if err != nil {
		return nil, err
	}

	for _, edit := range e.edits {
		i := sort.Search(len(pieces), func(i int) bool { return pieces[i].First >= edit.First })
		for ; i < len(pieces) && pieces[i].Last <= edit.Last; i++ {
			e.pieceEdits++
			if e.pieceEdits > maxPieceEdits {
				return nil, fmt.Errorf("the edits change more than %d pieces: %w", maxPieceEdits, ErrTooMuch)
			}
			e.applyEditToPiece(&pieces[i], edit)
		}
	}

	pieces = mergeAdjacentPieces(pieces)
	e.remainingPieces -= len(pieces) - len(old)
	return pieces, nil
}

// splitAtEditBoundaries cuts the pieces so that each edit covers only whole pieces.
func (e *pieceEditor) splitAtEditBoundaries(old []Piece) ([]Piece, error) {
	pieces := make([]Piece, 0, len(old)+min(len(e.boundaries), e.remainingPieces))
	cuts := e.boundaries
	added := 0
	for _, p := range old {
		i, _ := slices.BinarySearch(cuts, p.First)
		for cuts = cuts[i:]; len(cuts) > 0 && cuts[0] <= p.Last; cuts = cuts[1:] {
			if cuts[0] == p.First {
				continue
			}
			added++
			if added > e.remainingPieces {
				return nil, &TooManyPiecesError{MaxPieces - e.remainingPieces + added}
			}
			left := p
			left.Last = cuts[0] - 1
			p.First = cuts[0]
			pieces = append(pieces, left)
		}

		pieces = append(pieces, p)
	}

	return pieces, nil
}

// mergeAdjacentPieces joins adjacent pieces that differ only in their offsets. It works in place. So cuts that changed
// nothing disappear.
func mergeAdjacentPieces(pieces []Piece) []Piece {
	kept := pieces[:0]
	for _, p := range pieces {
		if n := len(kept) - 1; n >= 0 && kept[n].Last+1 == p.First {
			last := kept[n]
			last.First = p.First
			last.Last = p.Last
			if last == p {
				kept[n].Last = p.Last
				continue
			}
		}
		kept = append(kept, p)
	}

	return kept
}

// applyEditToPiece applies an edit to a piece that lies within it. A withheld piece stays withheld.
func (e *pieceEditor) applyEditToPiece(p *Piece, edit *Edit) {
	switch {
	case p.Withheld || (edit.Action != Withhold && p.Forwarded == edit.Type):
		return
	case edit.Action != Withhold:
		p.Forwarded = edit.Type
	default:
		p.Withheld, p.ErrorCode = true, cmp.Or(edit.ErrorCode, codeInvalidRecordState)
	}
	p.Policy, p.Reason = e.policy, cmp.Or(edit.Reason, e.reason)
	p.Cause = edit.Cause
	p.Rule = edit.Rule
}
