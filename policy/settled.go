package policy

import "slices"

// AlreadySettled reports whether the piece is left out because a policy has settled its records at an earlier Renew.
// The client gets no error for it.
func (p *Piece) AlreadySettled() bool { return p.Withheld && p.ErrorCode == 0 }

// withholdAcksOfSettledRecords withholds the acknowledgements of records that a policy has settled. The broker would
// refuse their whole partition, so the other records in it would be processed again.
func (d *Decision) withholdAcksOfSettledRecords(held []Held) {
	for i := range held {
		h := &held[i]
		if len(h.Settled) == 0 {
			continue
		}
		if at := indexOfPartition(d.Partitions, h.TopicID, h.Partition); at >= 0 {
			d.Partitions[at].Pieces = withholdSettledPieces(d.Partitions[at].Pieces, h.Settled)
		}
	}
}

// withholdSettledPieces cuts the pieces where they overlap with settled, and withholds those parts. Both lists are
// sorted.
func withholdSettledPieces(pieces, settled []Piece) (out []Piece) {
	for _, rest := range pieces {
		for {
			for len(settled) > 0 && settled[0].Last < rest.First {
				settled = settled[1:]
			}

			part := rest
			switch {
			case len(settled) == 0:
			case settled[0].First > rest.First:
				part.Last = min(rest.Last, settled[0].First-1)
			default:
				part.Last = min(rest.Last, settled[0].Last)
				part.Withheld = true
				part.Policy = settled[0].Policy
				part.Reason = "already settled"
			}

			out = append(out, part)
			if part.Last == rest.Last {
				break
			}
			rest.First = part.Last + 1
		}
	}

	return mergeAdjacentPieces(out)
}

// needsDecision reports whether a partition has acknowledgements that are not withheld, or is malformed.
func needsDecision(d Decided) bool {
	return d.Malformed || slices.ContainsFunc(d.Pieces, func(p Piece) bool { return !p.Withheld })
}
