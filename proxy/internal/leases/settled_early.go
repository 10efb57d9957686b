package leases

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// A policy can settle a record at its Renew. The member does not learn of that, and acknowledges the record again later. So its partition remembers the offset, until the member gets the record again or closes its session. Requests share partitionLeases.settled, so each change makes a new list.

const (
	// maxSettled limits these ranges over all partitions. Beyond it, a partition forgets its lowest offsets for each new one.
	maxSettled = 1 << 16
	// leastSettled is how many each partition can have even then.
	leastSettled = 16
)

// noteSettled remembers the held records whose Renew the broker has applied as another type. Call it before their leases end. receivedAt is when the proxy got the request.
func (h *holding) noteSettled(pieces []policy.Piece, received time.Time) {
	var added []policy.Piece
	for i := range pieces {
		p := &pieces[i]
		if p.Asked != policy.Renew || p.Forwarded == policy.Renew || p.Withheld {
			continue
		}
		for _, s := range h.spans[from(h.spans, p.First):] {
			if s.first > p.Last {
				break
			}
			if !s.acquired.After(received) {
				added = append(added, policy.Piece{First: max(s.first, p.First), Last: min(s.last, p.Last), Policy: p.Policy})
			}
		}
	}
	if len(added) == 0 {
		return
	}
	all := slices.Concat(h.settled, added)
	slices.SortFunc(all, func(a, b policy.Piece) int { return cmp.Compare(a.First, b.First) })
	room := MaxRanges
	if h.member.connection.tracker.settled.Load() >= maxSettled {
		room = max(len(h.settled), leastSettled)
	}
	h.setSettled(slices.Clone(all[max(0, len(all)-room):]))
}

// unsettle forgets the offsets that the member has got again.
func (h *holding) unsettle(delivered []span) {
	if len(h.settledWithin(delivered[0].first, delivered[len(delivered)-1].last)) == 0 {
		return
	}
	var kept []policy.Piece
	for _, rest := range h.settled {
		for _, s := range delivered[from(delivered, rest.First):] {
			if s.first > rest.Last {
				break
			}
			if s.first > rest.First {
				kept = append(kept, policy.Piece{First: rest.First, Last: s.first - 1, Policy: rest.Policy})
			}
			rest.First = s.last + 1
		}
		if rest.First <= rest.Last {
			kept = append(kept, rest)
		}
	}
	h.setSettled(kept)
}

func (h *holding) setSettled(all []policy.Piece) {
	h.member.connection.tracker.settled.Add(int64(len(all) - len(h.settled)))
	h.settled = all
}

// settledWithin returns the ranges that overlap with first to last, or nil.
func (h *holding) settledWithin(first, last int64) []policy.Piece {
	start := sort.Search(len(h.settled), func(i int) bool { return h.settled[i].Last >= first })
	end := sort.Search(len(h.settled), func(i int) bool { return h.settled[i].First > last })
	if start >= end {
		return nil
	}
	return h.settled[start:end]
}
