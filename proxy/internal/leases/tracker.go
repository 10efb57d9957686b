// Package leases tracks which records brokers have delivered to the members of share groups. A lease is a range of
// offsets that is locked for a member. The tracker knows its delivery count, the end of its lock and, on request, the
// records themselves. All of this comes from the brokers' responses. The group, member and offsets in a client's
// request are only a claim, and can be checked against the leases. Start with [Tracker], which has a [Connection] for
// each client, and there a [Member] for each member.
//
// A lease belongs to the connection over which it was delivered. That is nearly always the one of the member's share
// session, with which brokers release its records. The acknowledgement may come over another one: see Holder.
//
// The size of the tracker is limited. When it is full, it forgets the oldest leases of the principal that holds the
// most. So one principal cannot push out the leases of others.
//
// Each connection has a lock for its leases, and nobody holds two of those. Acknowledgements need no other lock. The
// order of all locks is Tracker.evictMu, Connection.mu, Tracker.mu, sharePartition.mu.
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
	maxPartitions     = 1 << 16 // partitions, over all members
	maxSpans          = 1 << 19 // spans, over all partitions
	MaxRanges         = 1 << 13 // spans or ranges in one partition
	maxMemberKeyBytes = 1 << 10 // bytes of a group id and a member id together
)

const (
	// time after the end of a lock before the lease counts as lapsed, since a response may be under way
	lapseGracePeriod      = 2 * time.Second
	expiredLeaseRetention = time.Minute // time after the end of a lock before the lease is forgotten
)

// Tracker knows the connections that have leases, and limits their size. It is safe for concurrent use.
type Tracker struct {
	// RecordsWanted reports whether anybody reads records at present; nil: always. Set it before the first delivery.
	RecordsWanted func() bool

	maxBytes int64
	onLapse  func(*policy.Lapse) // reports lapsed leases; nil: not needed
	now      func() time.Time

	// mu guards the maps. They change only with a member's first delivery from a partition, and when that is forgotten.
	mu     sync.Mutex
	owners map[string]*leaseOwner // by principal
	shared map[shareKey]*sharePartition

	connections map[memberKey][]*Connection // over which a member holds something
	changes     atomic.Uint64               // counts the changes of connections, and of the principals of their members

	absent absentMemberTracker

	evictMu       sync.Mutex
	total         usage
	settledRanges atomic.Int64 // counts the ranges in all partitionLeases.settled
}

// usage is what the limits apply to.
type usage struct {
	partitions, spans atomic.Int64
	bytes             atomic.Int64 // size of the cached records
}

// leaseOwner is a principal that holds leases.
type leaseOwner struct {
	name        string
	connections map[*Connection]int // with the number of its partitions there; guarded by Tracker.mu

	oldPartitions, oldBlobs []evictionCandidate // guarded by Tracker.evictMu

	usage
	uses atomic.Uint64 // each use of a partition or a blob takes the next number
}

// New returns a tracker that keeps records of up to keepRecords bytes; 0 keeps none. It calls onLapse for leases that
// end without an acknowledgement; nil means that nobody needs to know. The caller must call Sweep regularly.
func New(keepRecords int64, onLapse func(*policy.Lapse)) *Tracker {
	t := &Tracker{
		owners:      make(map[string]*leaseOwner),
		shared:      map[shareKey]*sharePartition{},
		connections: map[memberKey][]*Connection{},
		maxBytes:    keepRecords,
		onLapse:     onLapse,
		now:         time.Now,
	}
	t.absent.byPrincipal = map[string]map[memberKey]absentMember{}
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

// registerPartition makes a member's new partition known, and gives it its owner.
func (t *Tracker) registerPartition(leases *partitionLeases, principal string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	leases.owner = t.owners[principal]
	if leases.owner == nil {
		leases.owner = &leaseOwner{name: principal, connections: map[*Connection]int{}}
		t.owners[principal] = leases.owner
	}
	leases.owner.connections[leases.member.connection]++
	leases.owner.partitions.Add(1)
	t.total.partitions.Add(1)
	t.addToSharePartitionIndex(leases)
}

// unregisterPartition undoes registerPartition.
func (t *Tracker) unregisterPartition(leases *partitionLeases) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.removeFromSharePartitionIndex(leases)
	t.total.partitions.Add(-1)
	o := leases.owner
	c := leases.member.connection
	o.partitions.Add(-1)
	o.connections[c]--

	if o.connections[c] == 0 {
		delete(o.connections, c)
	}
	if len(o.connections) == 0 {
		delete(t.owners, o.name)
	}
}

func (t *Tracker) allOwners() []*leaseOwner {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.owners))
}

// forEachPartition calls f for the leases of each partition, with the lock of its connection.
func (t *Tracker) forEachPartition(f func(*partitionLeases)) {
	for _, o := range t.allOwners() {
		t.forEachPartitionOfOwner(o, f)
	}
}

// forEachPartitionOfOwner is forEachPartition for one owner.
func (t *Tracker) forEachPartitionOfOwner(o *leaseOwner, f func(*partitionLeases)) {
	t.mu.Lock()
	connections := slices.Collect(maps.Keys(o.connections))
	t.mu.Unlock()
	for _, c := range connections {
		c.forEachPartition(func(leases *partitionLeases) {
			if leases.owner == o {
				f(leases)
			}
		})
	}
}
