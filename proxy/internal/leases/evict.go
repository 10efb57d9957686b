package leases

import (
	"cmp"
	"slices"
)

// The least recently used partition or blob of an owner is evicted first. A list in that order would need a lock for all connections of the owner, with each use. So a use only records its number. An eviction sorts all candidates once, and later ones go on in that list. What was used since is newer than the rest of the list, and is skipped.

// candidate is a partition's leases, or one of its blobs, as it was when the list was made.
type candidate struct {
	holding *holding
	blob    *blob // nil: the candidate is the whole partition
	used    uint64
}

func (t *Tracker) tooManyLeases() bool {
	return t.total.partitions.Load() > maxPartitions || t.total.spans.Load() > maxSpans
}

func (t *Tracker) tooManyRecords() bool { return t.total.bytes.Load() > t.maxBytes }

// fit removes leases and records until the tracker is within its limits. The caller holds no lock.
func (t *Tracker) fit() {
	if !t.tooManyLeases() && !t.tooManyRecords() {
		return
	}
	t.evicting.Lock()
	defer t.evicting.Unlock()
	for t.tooManyLeases() {
		o := t.heaviest(func(u *usage) int64 { return u.partitions.Load() + u.spans.Load() })
		if o == nil || !t.evict(o, &o.oldHoldings, appendHolding) {
			break
		}
	}
	for t.tooManyRecords() {
		o := t.heaviest(func(u *usage) int64 { return u.bytes.Load() })
		if o == nil || !t.evict(o, &o.oldBlobs, appendBlobs) {
			break
		}
	}
}

func (t *Tracker) heaviest(weight func(*usage) int64) (most *owner) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.owners {
		if most == nil || weight(&o.usage) > weight(&most.usage) {
			most = o
		}
	}
	return most
}

// evict takes the oldest candidate from a list of an owner, and removes it unless it was used since. collect fills an
// empty list. The result is false if the owner has no candidates any more.
func (t *Tracker) evict(o *owner, list *[]candidate, collect func([]candidate, *holding) []candidate) bool {
	if len(*list) == 0 {
		t.visitOwner(o, func(h *holding) { *list = collect(*list, h) })
		slices.SortFunc(*list, func(a, b candidate) int { return cmp.Compare(a.used, b.used) })
	}
	if len(*list) == 0 {
		return false
	}
	oldest := (*list)[0]
	(*list)[0] = candidate{}
	*list = (*list)[1:]
	oldest.remove()
	return true
}

func appendHolding(list []candidate, h *holding) []candidate {
	return append(list, candidate{holding: h, used: h.used})
}

func appendBlobs(list []candidate, h *holding) []candidate {
	var last *blob
	for i := range h.spans {
		if b := h.spans[i].records; b != nil && b != last && !b.dropped {
			list = append(list, candidate{holding: h, blob: b, used: b.used})
			last = b
		}
	}
	return list
}

func (c candidate) remove() {
	connection := c.holding.member.connection
	connection.mu.Lock()
	defer connection.mu.Unlock()
	switch {
	case c.holding.forgotten:
	case c.blob == nil && c.holding.used == c.used:
		c.holding.forget()
	case c.blob != nil && c.blob.used == c.used:
		connection.tracker.drop(c.blob)
	}
}

// dropCandidates frees the lists, because they keep closed connections in memory.
func (t *Tracker) dropCandidates() {
	t.evicting.Lock()
	defer t.evicting.Unlock()
	for _, o := range t.allOwners() {
		o.oldHoldings = nil
		o.oldBlobs = nil
	}
}
