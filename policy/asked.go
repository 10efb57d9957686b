package policy

import (
	"errors"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
)

// MaxPieces limits the number of pieces in one Decision, over all partitions. A client that acknowledges everything it
// can hold stays far below. Without a limit, each byte of a request could cost the memory of a Piece.
const MaxPieces = 1 << 17

// ErrTooMuch marks errors that say that a request is too large to decide about. Such a request is never forwarded
// without a decision, whatever the failure mode. Otherwise a client could avoid the policies with large requests.
var ErrTooMuch = errors.New("too much to decide about")

// TooManyPiecesError says that a request has more than MaxPieces pieces, or would have them after a policy's edits.
type TooManyPiecesError struct{ Pieces int }

// Error gives the number of pieces and the limit.
func (e *TooManyPiecesError) Error() string {
	return fmt.Sprintf("acknowledgements in %d pieces, more than the %d that policies decide about",
		e.Pieces, MaxPieces)
}

// Unwrap returns ErrTooMuch.
func (e *TooManyPiecesError) Unwrap() error { return ErrTooMuch }

// maxPartitionsToScan is the number of partitions up to which a scan is faster than a map.
const maxPartitionsToScan = 64

// Asked returns what a decoded request acknowledges: one Decided for each partition, in the order of the request. If a
// request names a partition several times, the last entry counts, as it does for the broker. If that entry has no
// batches, the partition is left out. Each piece covers as many offsets with the same type as possible. The only
// possible error is a TooManyPiecesError.
func Asked(r *Request) ([]Decided, error) { return AskedInto(r, nil, nil) }

// AskedInto is like Asked, but the result uses the memory of the two slices if their capacity is sufficient.
func AskedInto(r *Request, all []Decided, pieces []Piece) ([]Decided, error) {
	partitions, runs := countPartitionsAndTypeRuns(r)
	if runs > MaxPieces {
		return nil, &TooManyPiecesError{runs}
	}
	if partitions == 0 {
		return nil, nil
	}
	if cap(all) < partitions || cap(pieces) < runs {
		all = make([]Decided, 0, partitions)
		pieces = make([]Piece, 0, runs)
	}

	decided, pieces := partitionEntries{partitions: all[:0]}, pieces[:0]
	maxAckType := maxAllowedAckType(r)
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			if p.Batches.Len() == 0 {
				decided.cancelEarlierEntries(t.TopicID, p.PartitionIndex)
				continue
			}

			d := Decided{TopicID: t.TopicID, Index: p.PartitionIndex}
			start := len(pieces)
			var ok bool
			pieces, ok = appendBatchesAsPieces(pieces, start, p.Batches, maxAckType)
			if ok {
				d.Pieces = pieces[start:len(pieces):len(pieces)]
			} else {
				d.Malformed = true
				pieces = pieces[:start]
			}

			decided.add(d)
		}
	}

	return shrinkToFit(decided.lastEntryPerPartition(), partitions, runs), nil
}

// shrinkToFit copies the partitions to smaller slices if much of the allocated memory is unused. This matters because a
// Decision is retained until the broker has responded.
func shrinkToFit(partitions []Decided, allocatedEntries, allocatedPieces int) []Decided {
	const spare = 16
	used := 0
	for i := range partitions {
		used += len(partitions[i].Pieces)
	}

	if allocatedPieces > 2*used+spare {
		all := make([]Piece, 0, used)
		for i := range partitions {
			if d := &partitions[i]; len(d.Pieces) > 0 {
				all = append(all, d.Pieces...)
				d.Pieces = all[len(all)-len(d.Pieces) : len(all) : len(all)]
			}
		}
	}

	if allocatedEntries > 2*len(partitions)+spare {
		return slices.Clone(partitions)
	}
	return partitions
}

// partitionEntries collects the entries of a request that have batches.
type partitionEntries struct {
	partitions       []Decided
	indexByPartition map[PartitionID]int // index of each partition's last entry; nil while there are few
	hasWithdrawn     bool
}

func (e *partitionEntries) add(d Decided) {
	if e.indexByPartition != nil {
		e.indexByPartition[PartitionID{Topic: d.TopicID, Index: d.Index}] = len(e.partitions)
	}
	e.partitions = append(e.partitions, d)
}

// cancelEarlierEntries handles an entry without batches: it cancels earlier entries for the same partition.
func (e *partitionEntries) cancelEarlierEntries(topic codec.UUID, index int32) {
	i := len(e.partitions) - 1
	if len(e.partitions) <= maxPartitionsToScan {
		for i >= 0 && (e.partitions[i].Index != index || e.partitions[i].TopicID != topic) {
			i--
		}
	} else {
		if e.indexByPartition == nil {
			e.indexByPartition = make(map[PartitionID]int, 2*len(e.partitions))
			for n := range e.partitions {
				e.indexByPartition[PartitionID{Topic: e.partitions[n].TopicID, Index: e.partitions[n].Index}] = n
			}
		}
		var ok bool
		i, ok = e.indexByPartition[PartitionID{Topic: topic, Index: index}]
		if !ok {
			return
		}
	}

	if i >= 0 {
		e.partitions[i].Pieces = nil
		e.partitions[i].Malformed = false
		e.hasWithdrawn = true
	}
}

// lastEntryPerPartition returns the last entry of each partition, unless it was withdrawn.
func (e *partitionEntries) lastEntryPerPartition() []Decided {
	all := keepLastEntryPerPartition(e.partitions)
	if e.hasWithdrawn {
		all = slices.DeleteFunc(all, func(d Decided) bool { return len(d.Pieces) == 0 && !d.Malformed })
	}
	return all
}

// countPartitionsAndTypeRuns counts the entries with batches, and the runs of equal types in them. There are at most as
// many pieces as runs. So memory is allocated once, and not at all if the request is too large.
func countPartitionsAndTypeRuns(r *Request) (partitions, runs int) {
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			if p.Batches.Len() == 0 {
				continue
			}
			partitions++
			for b := range p.Batches.All() {
				for i := range b.Types {
					if i == 0 || b.Types[i] != b.Types[i-1] {
						runs++
					}
				}
			}
		}
	}

	return partitions, runs
}

// maxAllowedAckType returns the highest acknowledgement type that the broker accepts in this request. Renew exists
// since version 2 (KIP-1222).
func maxAllowedAckType(r *Request) int8 {
	if r.RenewAck && r.APIVersion >= 2 && r.Carrier != TxnShareAcknowledge {
		return Renew
	}
	return Reject
}

// appendBatchesAsPieces appends the pieces of one entry to dst, from index start on. It returns false if the broker
// will certainly refuse the whole entry.
//
// In two odd cases the broker may accept the entry, so they are handled like any other entry. The first is a range that
// begins at -1. The second is a range that begins with the last offset of the range before it. Then the later type
// counts for that offset.
func appendBatchesAsPieces(
	dst []Piece,
	start int,
	batches codec.Array[codec.AckBatch],
	maxAckType int8,
) (extended []Piece, brokerMayAccept bool) {
	previous := int64(-1)
	for b := range batches.All() {
		if b.FirstOffset < previous || !hasValidTypeCount(b) {
			return dst, false
		}

		previous = b.LastOffset
		if last := len(dst) - 1; last >= start && dst[last].Last == b.FirstOffset {
			dst[last].Last--
			if dst[last].First > dst[last].Last {
				dst = dst[:last]
			}
		}

		for n, end := 0, 0; n < len(b.Types); n = end {
			p := Piece{Asked: int8(b.Types[n]), Forwarded: int8(b.Types[n])}
			if p.Asked < Gap || p.Asked > maxAckType {
				return dst, false
			}
			p.First, p.Last, end = sameTypeRangeAt(b, n)
			if last := len(dst) - 1; last >= start && dst[last].Last+1 == p.First && dst[last].Asked == p.Asked {
				dst[last].Last = p.Last
			} else {
				dst = append(dst, p)
			}
		}
	}

	return dst, true
}

// hasValidTypeCount reports whether a batch has one type for its whole range, or one type for each offset (KIP-932).
func hasValidTypeCount(b codec.AckBatch) bool {
	if b.FirstOffset > b.LastOffset || len(b.Types) == 0 {
		return false
	}
	return len(b.Types) == 1 || uint64(b.LastOffset)-uint64(b.FirstOffset) == uint64(len(b.Types)-1)
}

// sameTypeRangeAt returns the consecutive offsets that have the type batch.Types[typeIndex], and the index of the first
// type after them.
func sameTypeRangeAt(batch codec.AckBatch, typeIndex int) (first, last int64, nextTypeIndex int) {
	if len(batch.Types) == 1 {
		return batch.FirstOffset, batch.LastOffset, 1
	}
	nextTypeIndex = typeIndex + 1
	for nextTypeIndex < len(batch.Types) && batch.Types[nextTypeIndex] == batch.Types[typeIndex] {
		nextTypeIndex++
	}
	return batch.FirstOffset + int64(typeIndex), batch.FirstOffset + int64(nextTypeIndex-1), nextTypeIndex
}

func keepLastEntryPerPartition(all []Decided) []Decided {
	kept := len(all)
	if len(all) <= maxPartitionsToScan {
		for i := len(all) - 1; i >= 0; i-- {
			if indexOfPartition(all[kept:], all[i].TopicID, all[i].Index) < 0 {
				kept--
				all[kept] = all[i]
			}
		}
		clear(all[:kept]) // releases what they point to
		return all[kept:]
	}

	seen := make(map[PartitionID]struct{}, len(all))
	for i := len(all) - 1; i >= 0; i-- {
		key := PartitionID{Topic: all[i].TopicID, Index: all[i].Index}
		if _, twice := seen[key]; !twice {
			seen[key] = struct{}{}
			kept--
			all[kept] = all[i]
		}
	}

	clear(all[:kept])
	return all[kept:]
}

// indexOfPartition returns the index of a partition, or -1.
func indexOfPartition(partitions []Decided, topic codec.UUID, index int32) int {
	for i := range partitions {
		if partitions[i].Index == index && partitions[i].TopicID == topic {
			return i
		}
	}
	return -1
}
