package meter

import (
	"math"
	"slices"
	"sort"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// The memory for counted deliveries is limited to about 8 MiB. Its unit is one range of offsets.
const (
	maxWeight      = 1 << 19
	deliveryWeight = 16
)

// offsetRange has both of its ends.
type offsetRange struct{ first, last int64 }

// offsetSet is sorted, and its ranges do not overlap.
type offsetSet []offsetRange

// overlapping returns the indexes of the ranges that overlap a range, as the bounds of a slice.
func (s offsetSet) overlapping(first, last int64) (from, to int) {
	from = sort.Search(len(s), func(i int) bool { return s[i].last >= first })
	to = sort.Search(len(s), func(i int) bool { return s[i].first > last })
	return from, to
}

// count returns how many offsets of a range are in the set.
func (s offsetSet) count(first, last int64) (offsets int64) {
	from, to := s.overlapping(first, last)
	for _, r := range s[from:to] {
		offsets += min(r.last, last) - max(r.first, first) + 1
	}
	return offsets
}

// add adds a range, and returns how many of its offsets are new.
func (s *offsetSet) add(first, last int64) int64 {
	added := last - first + 1 - s.count(first, last)
	from, to := s.overlapping(first, last)
	merged := offsetRange{first, last}
	if from < to {
		merged.first = min(first, (*s)[from].first)
		merged.last = max(last, (*s)[to-1].last)
	}
	*s = slices.Replace(*s, from, to, merged)
	return added
}

// remove removes a range, and returns how many of its offsets were in the set.
func (s *offsetSet) remove(first, last int64) int64 {
	removed := s.count(first, last)
	from, to := s.overlapping(first, last)
	if from == to {
		return 0
	}
	var rest []offsetRange
	if lowest := (*s)[from].first; lowest < first {
		rest = append(rest, offsetRange{lowest, first - 1})
	}
	if highest := (*s)[to-1].last; highest > last {
		rest = append(rest, offsetRange{last + 1, highest})
	}
	*s = slices.Replace(*s, from, to, rest...)
	return removed
}

// deliveryKey identifies what one answer delivered from one partition. With a member instead of a time, it stands for all
// deliveries to that member.
type deliveryKey struct {
	series *series
	record.Target
	acquired int64
	member   string
}

func keyOf(s *series, target record.Target, d *record.Delivery) deliveryKey {
	return deliveryKey{series: s, Target: target, acquired: d.Acquired.Wall().UnixNano()}
}

func memberKeyOf(s *series, target record.Target, member []byte) deliveryKey {
	return deliveryKey{series: s, Target: target, member: string(member)}
}

// counted has the offsets of a delivery that must not be counted any more. Transaction markers are in both sets from the
// beginning.
type counted struct {
	acknowledged offsetSet
	ended        offsetSet // the lock has expired, or the member has acknowledged before that
	markers      int64     // that the member has not acknowledged as gaps
	hasRecords   bool      // the sets have more than the markers
	unanswered   offsetSet // only under the key of a member: the lock has expired, and no acknowledgement has followed
	weight       int
}

// countedDeliveries remembers the deliveries that can have further events: a refused acknowledgement is sent again, a
// late one follows the end of its lock, and a marker lapses. A delivery that ends plainly needs no entry. Each is needed
// until a minute after its lock at most, so the oldest ones make room.
type countedDeliveries struct {
	entries *simplelru.LRU[deliveryKey, *counted]
	weight  int
}

func newCountedDeliveries() *countedDeliveries {
	all := &countedDeliveries{}
	all.entries, _ = simplelru.NewLRU(math.MaxInt, func(_ deliveryKey, c *counted) { all.weight -= c.weight }) // only a size below 1 fails
	return all
}

func (all *countedDeliveries) has(key deliveryKey) bool {
	return all.weight > 0 && all.entries.Contains(key)
}

// update lets change edit an entry, which it creates if necessary.
func (all *countedDeliveries) update(key deliveryKey, change func(*counted)) {
	c, known := all.entries.Get(key)
	if !known {
		c = &counted{}
		all.entries.Add(key, c)
	}
	change(c)
	all.weight -= c.weight
	c.weight = deliveryWeight + len(c.acknowledged) + len(c.ended) + len(c.unanswered)
	all.weight += c.weight
	if c.markers <= 0 && !c.hasRecords && len(c.unanswered) == 0 {
		all.entries.Remove(key)
	}
	for all.weight > maxWeight {
		all.entries.RemoveOldest()
	}
}
