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
	return fmt.Sprintf("acknowledgements in %d pieces, more than the %d that policies decide about", e.Pieces, MaxPieces)
}

// Unwrap returns ErrTooMuch.
func (e *TooManyPiecesError) Unwrap() error { return ErrTooMuch }

// maxPartitionsToScan is the number of partitions up to which a scan is faster than a map.
const fewPartitions = 64

// Asked returns what a decoded request acknowledges: one Decided for each partition, in the order of the request. If a
// request names a partition several times, the last entry counts, as it does for the broker. If that entry has no
// batches, the partition is left out. Each piece covers as many offsets with the same type as possible. The only
// possible error is a TooManyPiecesError.
func Asked(r *Request) ([]Decided, error) { return AskedInto(r, nil, nil) }

// AskedInto is like Asked, but the result uses the memory of the two slices if their capacity is sufficient.
func AskedInto(r *Request, all []Decided, pieces []Piece) ([]Decided, error) {
	partitions, runs := measure(r)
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
	decided, pieces := entries{all: all[:0]}, pieces[:0]
	highest := highestType(r)
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			if p.Batches.Len() == 0 {
				decided.withdraw(t.TopicID, p.PartitionIndex)
				continue
			}
			d := Decided{TopicID: t.TopicID, Index: p.PartitionIndex}
			start := len(pieces)
			var ok bool
			pieces, ok = appendPieces(pieces, start, p.Batches, highest)
			if ok {
				d.Pieces = pieces[start:len(pieces):len(pieces)]
			} else {
				d.Malformed = true
				pieces = pieces[:start]
			}
			decided.add(d)
		}
	}
	return fitted(decided.left(), partitions, runs), nil
}

// shrinkToFit copies the partitions to smaller slices if much of the allocated memory is unused. This matters because a Decision is retained until the broker has responded.
func fitted(left []Decided, entries, pieces int) []Decided {
	const spare = 16
	used := 0
	for i := range left {
		used += len(left[i].Pieces)
	}
	if pieces > 2*used+spare {
		all := make([]Piece, 0, used)
		for i := range left {
			if d := &left[i]; len(d.Pieces) > 0 {
				all = append(all, d.Pieces...)
				d.Pieces = all[len(all)-len(d.Pieces) : len(all) : len(all)]
			}
		}
	}
	if entries > 2*len(left)+spare {
		return slices.Clone(left)
	}
	return left
}

// entries collects the entries of a request that have batches.
type entries struct {
	all    []Decided
	places map[PartitionID]int // index of each partition's last entry; nil while there are few
	empty  bool
}

func (e *entries) add(d Decided) {
	if e.places != nil {
		e.places[PartitionID{d.TopicID, d.Index}] = len(e.all)
	}
	e.all = append(e.all, d)
}

// withdraw handles an entry without batches: it cancels earlier entries for the same partition.
func (e *entries) withdraw(topic codec.UUID, index int32) {
	i := len(e.all) - 1
	if len(e.all) <= fewPartitions {
		for i >= 0 && (e.all[i].Index != index || e.all[i].TopicID != topic) {
			i--
		}
	} else {
		if e.places == nil {
			e.places = make(map[PartitionID]int, 2*len(e.all))
			for n := range e.all {
				e.places[PartitionID{e.all[n].TopicID, e.all[n].Index}] = n
			}
		}
		var ok bool
		i, ok = e.places[PartitionID{topic, index}]
		if !ok {
			return
		}
	}
	if i >= 0 {
		e.all[i].Pieces = nil
		e.all[i].Malformed = false
		e.empty = true
	}
}

// effectiveEntries returns the last entry of each partition, unless it was withdrawn.
func (e *entries) left() []Decided {
	all := dropSuperseded(e.all)
	if e.empty {
		all = slices.DeleteFunc(all, func(d Decided) bool { return len(d.Pieces) == 0 && !d.Malformed })
	}
	return all
}

// measure counts the entries with batches, and the runs of equal types in them. There are at most as many pieces as
// runs. So memory is allocated once, and not at all if the request is too large.
func measure(r *Request) (partitions, runs int) {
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

// highestType returns the highest acknowledgement type that the broker accepts in this request. Renew exists since
// version 2 (KIP-1222).
func highestType(r *Request) int8 {
	if r.RenewAck && r.APIVersion >= 2 && r.Carrier != TxnShareAcknowledge {
		return Renew
	}
	return Reject
}

// appendPieces appends the pieces of one entry to dst, from index start on. It returns false if the broker will
// certainly refuse the whole entry.
//
// In two odd cases the broker may accept the entry, so they are handled like any other entry. The first is a range that
// begins at -1. The second is a range that begins with the last offset of the range before it. Then the later type
// counts for that offset.
func appendPieces(dst []Piece, start int, batches codec.Array[codec.AckBatch], highest int8) ([]Piece, bool) {
	previous := int64(-1)
	for b := range batches.All() {
		if b.FirstOffset < previous || !keepsArrayRule(b) {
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
			if p.Asked < Gap || p.Asked > highest {
				return dst, false
			}
			p.First, p.Last, end = run(b, n)
			if last := len(dst) - 1; last >= start && dst[last].Last+1 == p.First && dst[last].Asked == p.Asked {
				dst[last].Last = p.Last
			} else {
				dst = append(dst, p)
			}
		}
	}
	return dst, true
}

// keepsArrayRule reports whether a batch has one type for its whole range, or one type for each offset (KIP-932).
func keepsArrayRule(b codec.AckBatch) bool {
	if b.FirstOffset > b.LastOffset || len(b.Types) == 0 {
		return false
	}
	return len(b.Types) == 1 || uint64(b.LastOffset)-uint64(b.FirstOffset) == uint64(len(b.Types)-1)
}

// sameTypeRangeAt returns the consecutive offsets that have the type batch.Types[typeIndex], and the index of the first type after them.
func run(b codec.AckBatch, n int) (first, last int64, end int) {
	if len(b.Types) == 1 {
		return b.FirstOffset, b.LastOffset, 1
	}
	end = n + 1
	for end < len(b.Types) && b.Types[end] == b.Types[n] {
		end++
	}
	return b.FirstOffset + int64(n), b.FirstOffset + int64(end-1), end
}

func dropSuperseded(all []Decided) []Decided {
	kept := len(all)
	if len(all) <= fewPartitions {
		for i := len(all) - 1; i >= 0; i-- {
			if find(all[kept:], all[i].TopicID, all[i].Index) < 0 {
				kept--
				all[kept] = all[i]
			}
		}
		clear(all[:kept]) // releases what they point to
		return all[kept:]
	}
	seen := make(map[PartitionID]struct{}, len(all))
	for i := len(all) - 1; i >= 0; i-- {
		key := PartitionID{all[i].TopicID, all[i].Index}
		if _, twice := seen[key]; !twice {
			seen[key] = struct{}{}
			kept--
			all[kept] = all[i]
		}
	}
	clear(all[:kept])
	return all[kept:]
}

// find returns the index of a partition, or -1.
func find(in []Decided, topic codec.UUID, index int32) int {
	for i := range in {
		if in[i].Index == index && in[i].TopicID == topic {
			return i
		}
	}
	return -1
}
