// Package leases tracks which records brokers have delivered to the members of share groups. A lease is a range of
// offsets that is locked for a member. The tracker knows its delivery count, the end of its lock and, on request, the
// records themselves. All of this comes from the brokers' answers. The group, member and offsets in a client's request
// are only a claim, and can be checked against the leases.
//
// A lease belongs to the connection over which it was delivered. Clients acknowledge on the connection that they fetch
// from, and brokers release a member's records when its connection closes.
//
// The size of the tracker is limited. When it is full, it forgets the oldest leases of the principal that holds the
// most. So one principal cannot push out the leases of others.
package leases

import (
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/policy"
)

// Limits of a tracker. For comparison: brokers let a member hold a few thousand offsets of a partition.
const (
	maxPartitions = 1 << 16 // partitions, over all members
	maxSpans      = 1 << 19 // spans, over all partitions
	MaxRanges     = 1 << 13 // spans or ranges in one partition
	maxKey        = 1 << 10 // bytes of a group id and a member id together
)

const (
	grace = 2 * time.Second // time after the end of a lock before the lease counts as lapsed, since an answer may be under way
	slack = time.Minute     // time after the end of a lock before the lease is forgotten
)

// Tracker holds the leases of all connections. It is safe for concurrent use.
type Tracker struct {
	mu         sync.Mutex
	owners     map[string]*owner // by principal
	shared     map[shareKey]*sharePartition
	partitions int
	spans      int
	bytes      int64 // size of the records that are kept
	maxBytes   int64
	marks      uint64              // counter; each call that marks partitions takes the next number
	lapsed     func(*policy.Lapse) // reports lapsed leases; nil: not needed
	lapses     []policy.Lapse      // reports to send when the lock is released
	spare      []span              // working memory for changing the spans of a partition
	pieces     []offsets           // working memory of forwarded
	now        func() time.Time
}

// owner is a principal that holds leases. The tracker's lock guards it.
type owner struct {
	name       string
	partitions *simplelru.LRU[*holding, struct{}]
	blobs      *simplelru.LRU[*blob, struct{}]
	spans      int
	bytes      int64
}

// holding is the state of one partition of a member. The tracker's lock guards it.
type holding struct {
	member    *Member
	owner     *owner
	shared    *sharePartition
	client    *policy.Client // the client that got the latest delivery
	partition policy.PartitionID
	spans     []span    // sorted, without overlaps
	due       time.Time // when Sweep must look next; zero: no lock's end is known
	expired   time.Time // when the first lock ended since the member was last heard, or an earlier one
	asked     int       // unanswered requests that acknowledge some of its offsets
	mark      uint64    // number of the last call that marked it
	place     int       // its index in the result of Held
}

// New returns a tracker that keeps records of up to keepRecords bytes; 0 keeps none. It calls lapsed for leases that
// end without an acknowledgement; nil means that nobody needs to know. The caller must call Sweep regularly.
func New(keepRecords int64, lapsed func(*policy.Lapse)) *Tracker {
	return &Tracker{owners: make(map[string]*owner), shared: map[shareKey]*sharePartition{}, maxBytes: keepRecords, lapsed: lapsed, now: time.Now}
}

// unlock releases the lock, then reports the leases that have lapsed. It must not call observers while it holds the
// lock.
func (t *Tracker) unlock() {
	lapses := t.lapses
	t.lapses = nil
	t.mu.Unlock()
	for i := range lapses {
		t.lapsed(&lapses[i])
	}
}

// KeepsRecords reports whether the tracker keeps records.
func (t *Tracker) KeepsRecords() bool { return t.maxBytes > 0 }

// Size returns the number of spans, and the size of the records that are kept.
func (t *Tracker) Size() (spans int, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.spans, t.bytes
}

// owner returns the state of a principal, and creates it if necessary. The caller holds t.mu. The same is true for all
// functions below.
func (t *Tracker) owner(name string) *owner {
	if o := t.owners[name]; o != nil {
		return o
	}
	const many = 1 << 30 // no limit here: fit limits the sums over all owners
	o := &owner{name: name}
	o.partitions, _ = simplelru.NewLRU(many, func(h *holding, _ struct{}) { t.forget(h) })
	o.blobs, _ = simplelru.NewLRU(many, func(b *blob, _ struct{}) { t.drop(b) })
	t.owners[name] = o
	return o
}

// forget is called when a partition is removed from its owner.
func (t *Tracker) forget(h *holding) {
	t.replace(h, nil)
	t.partitions--
	t.leave(h)
	delete(h.member.holdings, h.partition)
	h.member.latest = nil
	if len(h.member.holdings) == 0 {
		delete(h.member.connection.members, h.member.name)
	}
	if o := h.owner; o.partitions.Len() == 0 && t.owners[o.name] == o {
		delete(t.owners, o.name)
	}
}

// fit removes leases and records until the tracker is within its limits.
func (t *Tracker) fit() {
	for t.partitions > maxPartitions || t.spans > maxSpans {
		t.heaviest(func(o *owner) int64 { return int64(o.partitions.Len() + o.spans) }).partitions.RemoveOldest()
	}
	for t.bytes > t.maxBytes {
		t.heaviest(func(o *owner) int64 { return o.bytes }).blobs.RemoveOldest()
	}
}

func (t *Tracker) heaviest(weight func(*owner) int64) (most *owner) {
	for _, o := range t.owners {
		if most == nil || weight(o) > weight(most) {
			most = o
		}
	}
	return most
}

// replace sets the spans of a partition, and updates all counts. It copies spans.
func (t *Tracker) replace(h *holding, spans []span) {
	for i := range spans {
		if b := spans[i].records; b != nil {
			b.spans++
		}
	}
	for i := range h.spans {
		b := h.spans[i].records
		if b == nil {
			continue
		}
		if b.spans--; b.spans == 0 {
			b.owner.blobs.Remove(b)
		}
	}
	t.count(h, len(spans)-len(h.spans))
	old := h.spans
	h.spans = append(h.spans[:0], spans...)
	if len(spans) < len(old) {
		clear(old[len(spans):]) // drops their references to records
	}
}

func (t *Tracker) count(h *holding, spans int) {
	t.spans += spans
	h.owner.spans += spans
}

// change calls edit for each part of a span that lies in pieces. If edit returns false, the part is removed. Other
// spans stay. pieces must be sorted and must not overlap.
func (t *Tracker) change(h *holding, pieces []offsets, edit func(*span, offsets) (stays bool)) {
	if len(h.spans) > 0 {
		t.spare = carve(t.spare[:0], h.spans, pieces, edit)
		t.settle(h)
	}
}

// settle replaces the spans of h by t.spare.
func (t *Tracker) settle(h *holding) {
	t.replace(h, t.spare)
	clear(t.spare)
}

// breathe releases the lock briefly after every 256 partitions, because a request may name a million of them.
func (t *Tracker) breathe(looked int) {
	if looked%256 == 0 {
		t.mu.Unlock()
		t.mu.Lock()
	}
}
