// Package leases tracks which records brokers have delivered to the members of share groups. A lease is a range of offsets that is locked for a member. The tracker knows its delivery count, the end of its lock and, on request, the records themselves. All of this comes from the brokers' answers. The group, member and offsets in a client's request are only a claim, and can be checked against the leases. Start with [Tracker], which has a [Connection] for each client, and there a [Member] for each member.
//
// A lease belongs to the connection over which it was delivered. That is nearly always the one of the member's share session,
// with which brokers release its records. The acknowledgement may come over another one: see Holder.
//
// The size of the tracker is limited. When it is full, it forgets the oldest leases of the principal that holds the
// most. So one principal cannot push out the leases of others.
//
// Each connection has a lock for its leases, and nobody holds two of those. Acknowledgements need no other lock. The order of all locks is Tracker.evictMu, Connection.mu, Tracker.mu, sharePartition.mu.
package leases

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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

// Tracker knows the connections that have leases, and limits their size. It is safe for concurrent use.
type Tracker struct {
	// RecordsWanted reports whether anybody reads records at present; nil: always. Set it before the first delivery.
	RecordsWanted func() bool

	maxBytes int64
	lapsed   func(*policy.Lapse) // reports lapsed leases; nil: not needed
	now      func() time.Time

	// mu guards the maps. They change only with a member's first delivery from a partition, and when that is forgotten.
	mu     sync.Mutex
	owners map[string]*owner // by principal
	shared map[shareKey]*sharePartition

	connections map[name][]*Connection // over which a member holds something
	changes     atomic.Uint64          // counts the changes of connections, and of the principals of their members

	absent absences

	evicting sync.Mutex
	total    usage
	settled  atomic.Int64 // counts the ranges in all partitionLeases.settled
}

// usage is what the limits apply to.
type usage struct {
	partitions, spans atomic.Int64
	bytes             atomic.Int64 // size of the cached records
}

// owner is a principal that holds leases.
type owner struct {
	name        string
	connections map[*Connection]int // with the number of its partitions there; guarded by Tracker.mu

	oldHoldings, oldBlobs []candidate // guarded by Tracker.evictMu

	usage
	uses atomic.Uint64 // each use of a partition or a blob takes the next number
}

// New returns a tracker that keeps records of up to keepRecords bytes; 0 keeps none. It calls onLapse for leases that end without an acknowledgement; nil means that nobody needs to know. The caller must call Sweep regularly.
func New(keepRecords int64, lapsed func(*policy.Lapse)) *Tracker {
	t := &Tracker{owners: make(map[string]*owner), shared: map[shareKey]*sharePartition{},
		connections: map[name][]*Connection{}, maxBytes: keepRecords, lapsed: lapsed, now: time.Now}
	t.absent.all = map[string]map[name]absence{}
	return t
}

// KeepsRecords reports whether the tracker keeps records.
func (t *Tracker) KeepsRecords() bool {
	return t.maxBytes > 0 && (t.RecordsWanted == nil || t.RecordsWanted())
}

// Size returns the number of spans, and the size of the records that are kept.
func (t *Tracker) Size() (spans int, bytes int64) {
	return int(t.total.spans.Load()), t.total.bytes.Load()
}

// register makes a member's new partition known, and gives it its owner.
func (t *Tracker) register(h *holding, principal string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.owner = t.owners[principal]
	if h.owner == nil {
		h.owner = &owner{name: principal, connections: map[*Connection]int{}}
		t.owners[principal] = h.owner
	}
	h.owner.connections[h.member.connection]++
	h.owner.partitions.Add(1)
	t.total.partitions.Add(1)
	t.join(h)
}

// unregister undoes registerPartition.
func (t *Tracker) unregister(h *holding) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leave(h)
	t.total.partitions.Add(-1)
	o := h.owner
	c := h.member.connection
	o.partitions.Add(-1)
	o.connections[c]--
	if o.connections[c] == 0 {
		delete(o.connections, c)
	}
	if len(o.connections) == 0 {
		delete(t.owners, o.name)
	}
}

func (t *Tracker) allOwners() []*owner {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.owners))
}

// visit calls f for the leases of each partition, with the lock of its connection.
func (t *Tracker) visit(f func(*holding)) {
	for _, o := range t.allOwners() {
		t.visitOwner(o, f)
	}
}

// forEachPartitionOfOwner is forEachPartition for one owner.
func (t *Tracker) visitOwner(o *owner, f func(*holding)) {
	t.mu.Lock()
	connections := slices.Collect(maps.Keys(o.connections))
	t.mu.Unlock()
	for _, c := range connections {
		c.visit(func(h *holding) {
			if h.owner == o {
				f(h)
			}
		})
	}
}
