package audit

import (
	"sort"
	"unsafe"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	// maxDetail limits what is written, for each request, about acknowledgements without a known delivery. It is the
	// size of one line.
	maxDetail = maxLine
	// lineCost and rangeCost are the approximate sizes of a line and of a range in it, in bytes, without texts from
	// clients.
	lineCost  = 768
	rangeCost = 64
	typeCost  = 10 // approximate size of a type in a batch that breaks the array rule
)

// extent says how much a request acknowledges, and how many bytes it would take to write all of it.
type extent struct {
	partitions  int // entries with batches; a partition may have several entries
	batches     int
	malformed   int // batches that break the array rule
	first, last int64
	records     totals // records in the other batches
	lines       int    // size of the lines, in bytes
	enough      int    // see measure
}

// measure adds up what a request acknowledges. It stops when writing it would take more than enough bytes.
func measure(o *policy.Outcome, enough int) extent {
	x, r := extent{enough: enough}, &o.Request
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			if p.Batches.Len() == 0 {
				continue
			}
			x.partition(r)
			for b := range p.Batches.All() {
				if x.batch(b.FirstOffset, b.LastOffset, b.Types); x.lines > enough {
					return x
				}
			}
		}
	}
	if o.Decision != nil && o.Decision.Edited() { // each range appears three times: as asked, as forwarded, and as edited
		x.lines *= 3
	}
	return x
}

func (x *extent) partition(r *policy.Request) {
	x.partitions++
	x.lines += lineCost + min(len(r.ClientID), maxText) + min(len(r.GroupID), maxText) + min(len(r.MemberID), maxText) + min(len(r.Software), maxText)
}

func (x *extent) batch(first, last int64, types []byte) {
	if x.batches++; x.batches == 1 {
		x.first, x.last = first, last
	}
	x.lines += rangeCost
	x.first, x.last = min(x.first, first), max(x.last, last)
	if !wellFormed(first, last, types) {
		x.malformed++
		x.lines += typeCost * min(len(types), maxTypes)
		return
	}
	for n := 0; n < len(types) && x.lines <= x.enough; {
		if n > 0 {
			x.lines += rangeCost
		}
		var s span
		s, n = run(first, last, types, n)
		k := kindIndex(s.kind)
		x.records[k] = add(x.records[k], s.records())
	}
}

// delivered returns the number of offsets in the deliveries.
func delivered(all []policy.Acquisition) (n int64) {
	for i := range all {
		n = add(n, span{first: all[i].First, last: all[i].Last}.records())
	}
	return n
}

// cost returns how much of the queue an outcome takes: the memory that it keeps, or the size of its lines, whichever is
// greater. large is true if writing all of it would take more than maxDetail bytes.
func cost(o *policy.Outcome) (n int64, large bool) {
	if n = kept(o); o.Kind != policy.Acknowledgement {
		return n, false
	}
	x := measure(o, maxDetail)
	lines := int64(x.lines)
	if large = x.lines > maxDetail; large {
		lines = maxDetail
		for i := range o.Request.Held {
			lines += lineCost + rangeCost*min(delivered(o.Request.Held[i].Acquired), policy.MostCounted)
		}
	}
	return max(n, lines), large
}

// kept returns roughly how many bytes of memory an outcome keeps.
func kept(o *policy.Outcome) int64 {
	n := itemCost + int64(len(o.Request.Frame)) + rowCost*int64(len(o.Reply.Partitions)) + int64(o.Decision.Size())
	for i := range o.Request.Held {
		n += int64(unsafe.Sizeof(policy.Held{})) + int64(len(o.Request.Held[i].Acquired))*int64(unsafe.Sizeof(policy.Acquisition{}))
	}
	return n
}

// cut appends the parts of piece p that were delivered. dst[start:] has the earlier pieces of the same partition. If p
// begins with the last offset of the piece before it, the later type counts, as it does for the broker. At most most
// pieces are kept, which is the number of delivered offsets. Only ranges in the wrong order could give more, and the
// broker refuses those.
func cut(dst []policy.Piece, start int, p policy.Piece, seen []policy.Acquisition, most int64) []policy.Piece {
	if n := len(dst) - 1; n >= start && dst[n].Last == p.First {
		if dst[n].Last--; dst[n].First > dst[n].Last {
			dst = dst[:n]
		}
	}
	fresh := len(dst)
	first, last := p.First, p.Last
	for i := sort.Search(len(seen), func(i int) bool { return seen[i].Last >= first }); i < len(seen) && seen[i].First <= last; i++ {
		p.First, p.Last = max(first, seen[i].First), min(last, seen[i].Last)
		if n := len(dst) - 1; n >= fresh && dst[n].Last+1 == p.First {
			dst[n].Last = p.Last
		} else if int64(len(dst)-start) < most {
			dst = append(dst, p)
		}
	}
	return dst
}
