package leases

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// A policy can settle a record at its Renew. The member does not learn of that, and acknowledges the record again
// later. So its partition remembers the offset, until the member gets the record again or closes its session. Requests
// share partitionLeases.settled, so each change makes a new list.

const (
	// maxSettled limits these ranges over all partitions. Beyond it, a partition forgets its lowest offsets for each
	// new one.
	maxSettled = 1 << 16
	// minSettledPerPartition is how many each partition can have even then.
	minSettledPerPartition = 16
)

// rememberRenewsAppliedAsOtherType remembers the held records whose Renew the broker has applied as another type. Call
// it before their leases end. receivedAt is when the proxy got the request.
func (leases *partitionLeases) rememberRenewsAppliedAsOtherType(pieces []policy.Piece, receivedAt time.Time) {
	var added []policy.Piece
	for i := range pieces {
		p := &pieces[i]
		if p.Asked != policy.Renew || p.Forwarded == policy.Renew || p.Withheld {
			continue
		}

		for _, s := range leases.spans[firstSpanAtOrAfter(leases.spans, p.First):] {
			if s.first > p.Last {
				break
			}
			if !s.acquiredAt.After(receivedAt) {
				added = append(added, policy.Piece{
					First:  max(s.first, p.First),
					Last:   min(s.last, p.Last),
					Policy: p.Policy,
				})
			}
		}
	}

	if len(added) == 0 {
		return
	}

	all := slices.Concat(leases.settled, added)
	slices.SortFunc(all, func(a, b policy.Piece) int { return cmp.Compare(a.First, b.First) })
	capacity := MaxRanges
	if leases.member.connection.tracker.settledRanges.Load() >= maxSettled {
		capacity = max(len(leases.settled), minSettledPerPartition)
	}
	leases.setSettled(slices.Clone(all[max(0, len(all)-capacity):]))
}

// clearSettledIfRedelivered forgets the offsets that the member has got again.
func (leases *partitionLeases) clearSettledIfRedelivered(delivered []leaseSpan) {
	if len(leases.settledWithin(delivered[0].first, delivered[len(delivered)-1].last)) == 0 {
		return
	}

	var kept []policy.Piece
	for _, rest := range leases.settled {
		for _, s := range delivered[firstSpanAtOrAfter(delivered, rest.First):] {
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

	leases.setSettled(kept)
}

func (leases *partitionLeases) setSettled(all []policy.Piece) {
	leases.member.connection.tracker.settledRanges.Add(int64(len(all) - len(leases.settled)))
	leases.settled = all
}

// settledWithin returns the ranges that overlap with first to last, or nil.
func (leases *partitionLeases) settledWithin(first, last int64) []policy.Piece {
	start := sort.Search(len(leases.settled), func(i int) bool { return leases.settled[i].Last >= first })
	end := sort.Search(len(leases.settled), func(i int) bool { return leases.settled[i].First > last })
	if start >= end {
		return nil
	}
	return leases.settled[start:end]
}
