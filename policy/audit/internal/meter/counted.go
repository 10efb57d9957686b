package meter

import (
	"math"
	"slices"
	"unique"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// The memory for counted deliveries is limited to about 12 MiB. Its unit is one range of offsets.
const (
	maxWeight      = 1 << 19
	deliveryWeight = 16
)

// offsetSet is a set that counts what changes.
type offsetSet struct{ ranges.Set }

// countInRange returns how many offsets of a range are in the set.
func (s *offsetSet) countInRange(first, last int64) (n int64) {
	for r := range s.Within(first, min(last, ranges.Max)) {
		if r.Value {
			n += r.Size()
		}
	}
	return n
}

// addRange adds a range, and returns how many of its offsets are new.
func (s *offsetSet) addRange(first, last int64) (offsetsAdded int64) {
	added := last - first + 1 - s.countInRange(first, last)
	s.Set.Set(first, min(last, ranges.Max), true)
	return added
}

// removeRange removes a range, and returns how many of its offsets were in the set.
func (s *offsetSet) removeRange(first, last int64) (offsetsRemoved int64) {
	removed := s.countInRange(first, last)
	s.Set.Set(first, min(last, ranges.Max), false)
	return removed
}

// deliveryKey identifies what one response delivered from one partition. With a member instead of a time, it stands for
// all deliveries to that member.
//
// It has neither strings nor padding, so a map hashes it in one step.
type deliveryKey struct {
	series              *series
	topic               codec.UUID
	partition, acquired int64
	member              unique.Handle[string]
}

func newDeliveryKey(s *series, target record.Target, d *record.Delivery) deliveryKey {
	return deliveryKey{
		series:    s,
		topic:     target.Topic,
		partition: int64(target.Partition),
		acquired:  d.Acquired.Wall().UnixNano(),
	}
}

// toMemberKey returns the key for all deliveries from the same partition to a member.
func (k deliveryKey) toMemberKey(member []byte) deliveryKey {
	k.acquired = 0
	k.member = unique.Make(string(member))
	return k
}

// countedOffsets has the offsets of a delivery that must not be counted any more. Usually those are only its
// transaction markers.
type countedOffsets struct {
	markers        []int64 // sorted
	unackedMarkers int64   // markers that the member has not acknowledged
	sets           *countedSets
	weight         int

	markerMemory [1]int64
}

// countedSets is what an entry needs once it is about records, too. Its markers are in the first two sets.
type countedSets struct {
	acknowledged offsetSet
	ended        offsetSet // the lock has expired, or the member has acknowledged before that
	// only under the key of a member: the lock has expired, and no acknowledgement has followed
	expiredUnacked offsetSet
}

// addTxnMarkers adds markers, and returns how many of them are new.
func (c *countedOffsets) addTxnMarkers(markers []int64) (added int64) {
	for _, marker := range markers {
		at, known := slices.BinarySearch(c.markers, marker)
		if known {
			continue
		}
		c.markers = slices.Insert(c.markers, at, marker)
		added++
		if c.sets != nil {
			c.sets.addTxnMarker(marker)
		}
	}

	c.unackedMarkers += added
	return added
}

func (s *countedSets) addTxnMarker(offset int64) {
	s.acknowledged.addRange(offset, offset)
	s.ended.addRange(offset, offset)
}

// acknowledgeTxnMarkers records that a range was acknowledged, and returns how many markers it has.
func (c *countedOffsets) acknowledgeTxnMarkers(first, last int64) (markerCount int64) {
	markers := int64(len(offsetsInRange(c.markers, first, last)))
	c.unackedMarkers -= markers
	return markers
}

// offsetsInRange returns the sorted offsets from first to last.
func offsetsInRange(offsets []int64, first, last int64) []int64 {
	from, _ := slices.BinarySearch(offsets, first)
	to, included := slices.BinarySearch(offsets, last)
	if included {
		to++
	}
	return offsets[from:max(from, to)]
}

// getOrCreateSets returns the sets, and creates them if necessary.
func (c *countedOffsets) getOrCreateSets() *countedSets {
	if c.sets == nil {
		c.sets = &countedSets{}
		for _, marker := range c.markers {
			c.sets.addTxnMarker(marker)
		}
	}
	return c.sets
}

// isStillNeeded reports whether the entry can still change a count.
func (c *countedOffsets) isStillNeeded() bool {
	return c.unackedMarkers > 0 || (c.sets != nil && c.sets.ended.Len()+c.sets.expiredUnacked.Len() > 0)
}

// countedDeliveries remembers the deliveries that can have further events: a refused acknowledgement is sent again, a
// late one follows the end of its lock, and a marker lapses. A delivery that ends plainly needs no entry. Each is
// needed until a minute after its lock at most, so the oldest ones make room.
type countedDeliveries struct {
	entries *simplelru.LRU[deliveryKey, *countedOffsets]
	weight  int
}

func newCountedDeliveries() *countedDeliveries {
	all := &countedDeliveries{}
	// only a size below 1 fails
	all.entries, _ = simplelru.NewLRU(math.MaxInt, func(_ deliveryKey, c *countedOffsets) { all.weight -= c.weight })
	return all
}

func (d *countedDeliveries) hasEntry(key deliveryKey) bool {
	return d.weight > 0 && d.entries.Contains(key)
}

// updateEntry lets change edit an entry, which it creates if necessary.
func (d *countedDeliveries) updateEntry(key deliveryKey, change func(*countedOffsets)) {
	c, known := d.entries.Get(key)
	if !known {
		c = &countedOffsets{}
		c.markers = c.markerMemory[:0]
		d.entries.Add(key, c)
	}

	change(c)
	d.weight -= c.weight
	c.weight = deliveryWeight + len(c.markers)
	if c.sets != nil {
		c.weight += c.sets.acknowledged.Len() + c.sets.ended.Len() + c.sets.expiredUnacked.Len()
	}

	d.weight += c.weight
	if !c.isStillNeeded() {
		d.entries.Remove(key)
	}

	for d.weight > maxWeight {
		d.entries.RemoveOldest()
	}
}
