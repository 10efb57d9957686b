package meter

import (
	"math"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// The memory for counted deliveries is limited to about 12 MiB. Its unit is one range of offsets.
const (
	maxWeight      = 1 << 19
	deliveryWeight = 16
)

// offsetSet is a set that counts what changes.
type offsetSet struct{ ranges.Set }

// count returns how many offsets of a range are in the set.
func (s *offsetSet) count(first, last int64) (offsets int64) {
	for r := range s.Within(first, min(last, ranges.Max)) {
		if r.Value {
			offsets += r.Size()
		}
	}
	return offsets
}

// add adds a range, and returns how many of its offsets are new.
func (s *offsetSet) add(first, last int64) int64 {
	added := last - first + 1 - s.count(first, last)
	s.Set.Set(first, min(last, ranges.Max), true)
	return added
}

// remove removes a range, and returns how many of its offsets were in the set.
func (s *offsetSet) remove(first, last int64) int64 {
	removed := s.count(first, last)
	s.Set.Set(first, min(last, ranges.Max), false)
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
	c.weight = deliveryWeight + c.acknowledged.Len() + c.ended.Len() + c.unanswered.Len()
	all.weight += c.weight
	if c.markers <= 0 && !c.hasRecords && c.unanswered.Len() == 0 {
		all.entries.Remove(key)
	}
	for all.weight > maxWeight {
		all.entries.RemoveOldest()
	}
}
