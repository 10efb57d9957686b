package pause

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// maxRanges limits the memory of a pause. The ranges that fit stand for the others.
const maxRanges = 256

// recordSet is a set of records, as a few ranges of offsets.
type recordSet map[offsetRange]struct{}

// offsetRange includes both ends.
type offsetRange struct {
	partition   policy.PartitionID
	first, last int64
}

func (o offsetRange) overlaps(other offsetRange) bool {
	return o.partition == other.partition && o.first <= other.last && other.first <= o.last
}

func acquiredRanges(held []policy.Held) (all []offsetRange) {
	for i := range held {
		for _, a := range held[i].Acquired {
			all = append(all, offsetRange{
				partition: policy.PartitionID{Topic: held[i].TopicID, Index: held[i].Partition},
				first:     a.First,
				last:      a.Last,
			})
		}
	}
	return all
}

func (r recordSet) add(held []policy.Held) {
	for _, one := range acquiredRanges(held) {
		if len(r) < maxRanges {
			r[one] = struct{}{}
		}
	}
}

func (r recordSet) overlapsAny(held []policy.Held) bool {
	others := acquiredRanges(held)
	for existing := range r {
		if slices.ContainsFunc(others, existing.overlaps) {
			return true
		}
	}
	return false
}

func (r recordSet) remove(held []policy.Held) {
	if len(r) == 0 {
		return
	}

	for _, passed := range acquiredRanges(held) {
		for existing := range r {
			if !existing.overlaps(passed) {
				continue
			}

			delete(r, existing)
			if existing.first < passed.first {
				r[offsetRange{
					partition: existing.partition,
					first:     existing.first,
					last:      passed.first - 1,
				}] = struct{}{}
			}

			if existing.last > passed.last && len(r) < maxRanges {
				r[offsetRange{partition: existing.partition, first: passed.last + 1, last: existing.last}] = struct{}{}
			}
		}
	}
}
