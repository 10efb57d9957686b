package leases

import (
	"cmp"
	"slices"
)

// The least recently used partition or blob of an owner is evicted first. A list in that order would need a lock for
// all connections of the owner, with each use. So a use only records its number. An eviction sorts all candidates once,
// and later ones go on in that list. What was used since is newer than the rest of the list, and is skipped.

// evictionCandidate is a partition's leases, or one of its blobs, as it was when the list was made.
type evictionCandidate struct {
	leases  *partitionLeases
	blob    *recordBlob // nil: the candidate is the whole partition
	lastUse uint64
}

func (t *Tracker) hasTooManyLeases() bool {
	return t.total.partitions.Load() > maxPartitions || t.total.spans.Load() > maxSpans
}

func (t *Tracker) hasTooManyRecordBytes() bool { return t.total.bytes.Load() > t.maxBytes }

// evictToLimits removes leases and records until the tracker is within its limits. The caller holds no lock.
func (t *Tracker) evictToLimits() {
	if !t.hasTooManyLeases() && !t.hasTooManyRecordBytes() {
		return
	}

	t.evictMu.Lock()
	defer t.evictMu.Unlock()

	for t.hasTooManyLeases() {
		o := t.findHeaviestOwner(func(u *usage) int64 { return u.partitions.Load() + u.spans.Load() })
		if o == nil || !t.evictOldest(o, &o.oldPartitions, appendHoldingCandidate) {
			break
		}
	}

	for t.hasTooManyRecordBytes() {
		o := t.findHeaviestOwner(func(u *usage) int64 { return u.bytes.Load() })
		if o == nil || !t.evictOldest(o, &o.oldBlobs, appendBlobCandidates) {
			break
		}
	}
}

func (t *Tracker) findHeaviestOwner(weight func(*usage) int64) (heaviest *leaseOwner) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.owners {
		if heaviest == nil || weight(&o.usage) > weight(&heaviest.usage) {
			heaviest = o
		}
	}
	return heaviest
}

// evictOldest takes the oldest candidate from a list of an owner, and removes it unless it was used since. collect
// fills an empty list. The result is false if the owner has no candidates any more.
func (t *Tracker) evictOldest(
	o *leaseOwner,
	list *[]evictionCandidate,
	collect func([]evictionCandidate, *partitionLeases) []evictionCandidate,
) (hadCandidate bool) {
	if len(*list) == 0 {
		t.forEachPartitionOfOwner(o, func(leases *partitionLeases) { *list = collect(*list, leases) })
		slices.SortFunc(*list, func(a, b evictionCandidate) int { return cmp.Compare(a.lastUse, b.lastUse) })
	}
	if len(*list) == 0 {
		return false
	}

	oldest := (*list)[0]
	(*list)[0] = evictionCandidate{}
	*list = (*list)[1:]
	oldest.evictIfUnused()
	return true
}

func appendHoldingCandidate(list []evictionCandidate, leases *partitionLeases) []evictionCandidate {
	return append(list, evictionCandidate{leases: leases, lastUse: leases.lastUse})
}

func appendBlobCandidates(list []evictionCandidate, leases *partitionLeases) []evictionCandidate {
	var last *recordBlob
	for i := range leases.spans {
		if b := leases.spans[i].records; b != nil && b != last && !b.dropped {
			list = append(list, evictionCandidate{leases: leases, blob: b, lastUse: b.lastUse})
			last = b
		}
	}
	return list
}

func (c evictionCandidate) evictIfUnused() {
	connection := c.leases.member.connection
	connection.mu.Lock()
	defer connection.mu.Unlock()
	switch {
	case c.leases.removed:
	case c.blob == nil && c.leases.lastUse == c.lastUse:
		c.leases.removeFromTracker()
	case c.blob != nil && c.blob.lastUse == c.lastUse:
		connection.tracker.releaseBlob(c.blob)
	}
}

// clearEvictionCandidates frees the lists, because they keep closed connections in memory.
func (t *Tracker) clearEvictionCandidates() {
	t.evictMu.Lock()
	defer t.evictMu.Unlock()
	for _, o := range t.allOwners() {
		o.oldPartitions = nil
		o.oldBlobs = nil
	}
}
