package pause

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// maxRanges limits the memory of a pause. The ranges that fit stand for the others.
const maxRanges = 256

// records is a set of records, as a few ranges of offsets.
type records map[offsets]struct{}

// offsets includes both ends.
type offsets struct {
	partition   policy.PartitionID
	first, last int64
}

func (o offsets) overlaps(other offsets) bool {
	return o.partition == other.partition && o.first <= other.last && other.first <= o.last
}

func rangesOf(held []policy.Held) (all []offsets) {
	for i := range held {
		for _, a := range held[i].Acquired {
			all = append(all, offsets{policy.PartitionID{Topic: held[i].TopicID, Index: held[i].Partition}, a.First, a.Last})
		}
	}
	return all
}

func (r records) add(held []policy.Held) {
	for _, one := range rangesOf(held) {
		if len(r) < maxRanges {
			r[one] = struct{}{}
		}
	}
}

func (r records) hasAny(held []policy.Held) bool {
	others := rangesOf(held)
	for own := range r {
		if slices.ContainsFunc(others, own.overlaps) {
			return true
		}
	}
	return false
}

func (r records) remove(held []policy.Held) {
	if len(r) == 0 {
		return
	}
	for _, passed := range rangesOf(held) {
		for own := range r {
			if !own.overlaps(passed) {
				continue
			}
			delete(r, own)
			if own.first < passed.first {
				r[offsets{own.partition, own.first, passed.first - 1}] = struct{}{}
			}
			if own.last > passed.last && len(r) < maxRanges {
				r[offsets{own.partition, passed.last + 1, own.last}] = struct{}{}
			}
		}
	}
}
