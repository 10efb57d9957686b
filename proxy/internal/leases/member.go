package leases

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
)

// Member holds what was delivered to one member of a share group over one connection.
type Member struct {
	connection *Connection
	memberKey

	// The connection's lock guards these four fields.
	partitions map[policy.PartitionID]*partitionLeases
	lastFound  *partitionLeases // the latest result of findPartition
	lastAckAt  time.Time        // when it last acknowledged anything, or closed its session
	client     *policy.Client   // the client that got the latest delivery

	// absentMemberTracker.added, when it last ended its own absence; only RecordRequest uses it
	absencesSeen uint64
	cachedHolder cachedHolder // only Holder uses it

	servedBy atomic.Pointer[Connection] // the latest other connection that has carried a request for it

	// A member with one partition needs no further allocation.
	firstPartition partitionLeases // used only once, because others may still refer to it after it is forgotten
}

var _ Holder = (*Member)(nil)

// Is reports whether m is this member. It is cheaper than calling Connection.Member.
func (m *Member) Is(group, member []byte) bool {
	return m.group == string(group) && m.id == string(member) && group != nil && member != nil
}

// Names returns the ids of the group and of the member.
func (m *Member) Names() (group, member string) { return m.group, m.id }

// FetchResult is what one ShareFetch response delivers. Call Reset to use it again.
type FetchResult struct {
	Client     *policy.Client // the client that got the response
	At         time.Time      // when it arrived, with a monotonic reading
	Lock       time.Duration
	WarmUp     bool // the fetch has opened a session without waiting, so a library may give its records back unseen
	Partitions []Delivery
	ranges     []Range     // the ranges of all partitions
	spans      []leaseSpan // working memory of RecordDeliveries
}

// Delivery is what a response delivers from one partition.
type Delivery struct {
	Partition policy.PartitionID
	Ranges    []Range // as received; only the first MaxRanges are kept
	Records   []byte  // the record batches, which are copied; nil: not available
}

// Range is a range of acquired offsets, as in the response. First may be greater than Last.
type Range struct {
	First, Last int64
	Count       int16
}

const maxRetainedRanges = 64 // the most elements that an unused FetchResult keeps memory for

// Reset empties the result for reuse.
func (f *FetchResult) Reset(client *policy.Client, at time.Time) {
	clear(f.Partitions)
	clear(f.spans)
	if cap(f.ranges) > maxRetainedRanges || cap(f.Partitions) > maxRetainedRanges {
		*f = FetchResult{}
	}

	f.Client = client
	f.At = at
	f.Lock = 0
	f.WarmUp = false
	f.Partitions = f.Partitions[:0]
	f.ranges = f.ranges[:0]
	f.spans = f.spans[:0]
}

// BeginPartition starts the next partition. Add its ranges with AddRange.
func (f *FetchResult) BeginPartition(partition policy.PartitionID, records []byte) {
	f.Partitions = append(f.Partitions, Delivery{Partition: partition, Records: records})
}

// AddRange adds a range to the current partition. It returns false if the limit is reached.
func (f *FetchResult) AddRange(r Range) bool {
	const maxRangesPerResponse = 1 << 16 // in one response
	d := &f.Partitions[len(f.Partitions)-1]
	if len(d.Ranges) == MaxRanges || len(f.ranges) == maxRangesPerResponse {
		return false
	}
	f.ranges = append(f.ranges, r)
	n := len(f.ranges)
	d.Ranges = f.ranges[n-len(d.Ranges)-1 : n : n]
	return true
}

// CountRecords returns the number of offsets that the response delivers, apart from known transaction markers.
func (f *FetchResult) CountRecords() (n int64) {
	for _, d := range f.Partitions {
		markers := batch.AppendMarkers(nil, d.Records) // sorted
		for _, r := range d.Ranges {
			from, _ := slices.BinarySearch(markers, r.First)
			to, _ := slices.BinarySearch(markers, r.Last+1)
			n += min(max(r.Last-r.First+1-int64(to-from), 0), policy.MostCounted)
		}
	}
	return n
}

// RecordDeliveries records what a response delivers.
func (m *Member) RecordDeliveries(result *FetchResult) {
	template := leaseSpan{acquiredAt: result.At, lockDuration: result.Lock}
	if result.Lock > 0 {
		template.lockedUntil = result.At.Add(result.Lock)
	}

	t := m.connection.tracker
	for i := range result.Partitions {
		d := &result.Partitions[i]
		spans := rangesToSpans(result.spans[:0], d.Ranges, template)
		result.spans = spans

		if len(spans) == 0 {
			continue
		}

		markSpansWithoutOffsetGaps(spans, d.Records)
		var cached *recordBlob
		if t.KeepsRecords() {
			// done without the lock, because it copies the records
			cached = copyBatchesForSpans(spans, d.Records, t.maxBytes)
		}

		m.recordPartitionDelivery(d.Partition, spans, cached, result)
		t.evictToLimits()
	}
}

// recordPartitionDelivery records what is delivered from one partition. cached has its records, or is nil.
func (m *Member) recordPartitionDelivery(
	partition policy.PartitionID,
	spans []leaseSpan,
	cached *recordBlob,
	result *FetchResult,
) {
	c := m.connection
	c.mu.Lock()
	leases := m.registeredInstance().getOrCreatePartition(partition, result.Client.Principal.Name)
	leases.lastUse = leases.owner.uses.Add(1)

	if cached != nil {
		c.tracker.registerBlob(cached, leases)
	}

	leases.reportLapsesOfRedelivered(spans)
	leases.clearSettledIfRedelivered(spans)
	evidence, mayVoid := leases.shared.recordDeliveringBroker(spans, result)
	if mayVoid {
		evidence.voidStaleLeases(leases)
	}
	if result.WarmUp {
		leases.leftSessionAt = result.At.Add(time.Nanosecond)
	}

	leases.client = result.Client
	leases.member.setClient(result.Client)
	leases.highestOffset = max(leases.highestOffset, spans[len(spans)-1].last)

	// all new spans have the same end
	leases.nextSweepAt = times.EarlierNonZero(leases.nextSweepAt, spans[0].nextSweepTime())
	leases.addSpans(spans)

	if cached != nil && cached.spanRefs == 0 {
		c.tracker.releaseBlob(cached)
	}

	c.unlockAndReportLapses()
	if mayVoid {
		evidence.voidStaleLeasesOfOthers(leases)
	}
}

// setClient records who has got a delivery. The caller holds the connection's lock.
func (m *Member) setClient(client *policy.Client) {
	if m.client == client {
		return
	}
	m.client = client
	m.connection.tracker.changes.Add(1)
}

// registeredInstance returns the member that the connection has registered under m's name. That may be another object,
// if it was registered before m was.
func (m *Member) registeredInstance() *Member {
	if m.hasPartitions() { // only a registered member has any
		return m
	}
	if registered := m.connection.members[m.memberKey]; registered != nil {
		return registered
	}
	return m
}

// hasPartitions reports whether m tracks any partition. It mostly avoids the map, which is not in the processor's
// cache.
func (m *Member) hasPartitions() bool { return m.lastFound != nil || len(m.partitions) > 0 }

// findPartition returns the state of a partition, or nil. A request and its response ask for the same one five times.
func (m *Member) findPartition(partition policy.PartitionID) *partitionLeases {
	if m.lastFound == nil || m.lastFound.partition != partition {
		m.lastFound = m.partitions[partition]
	}
	return m.lastFound
}

// getOrCreatePartition returns the state of a partition, and creates it if necessary.
func (m *Member) getOrCreatePartition(partition policy.PartitionID, principal string) *partitionLeases {
	leases := m.findPartition(partition)
	if leases != nil && leases.owner.name != principal { // the client has authenticated as another user
		leases.removeFromTracker()
		leases = nil
	}
	if leases != nil {
		return leases
	}

	leases = &m.firstPartition
	if leases.member != nil {
		leases = new(partitionLeases)
	}

	leases.member = m
	leases.partition = partition
	leases.spans = leases.spanMemory[:0]

	if m.partitions == nil {
		m.partitions = map[policy.PartitionID]*partitionLeases{}
	}
	if m.connection.members == nil {
		m.connection.members = map[memberKey]*Member{}
	}
	if len(m.partitions) == 0 {
		m.updateConnIndex(true)
	}

	m.partitions[partition], m.connection.members[m.memberKey] = leases, m
	m.connection.tracker.registerPartition(leases, principal)
	return leases
}

// Held appends what the member holds in each partition that topics acknowledge. Each partition appears once. If topics
// name it once, the result covers the offsets from the first to the last one acknowledged. If topics name it several
// times, the result covers everything held. Call Settle with the result once the request is answered.
func (m *Member) Held(dst []policy.Held, topics codec.Array[codec.AckTopic]) []policy.Held {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()

	m = m.registeredInstance()
	if len(m.partitions) == 0 {
		return dst
	}

	c.lastMark++
	now := c.tracker.now()
	mark := c.lastMark
	visited := 0
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			if p.Batches.Len() == 0 {
				continue
			}

			m.lastAckAt = now
			visited++
			c.yieldLockPeriodically(visited)

			leases := m.findPartition(policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex})
			switch {
			case leases == nil || len(leases.spans)+len(leases.settled) == 0:
			case leases.mark != mark:
				leases.mark = mark
				leases.heldIndex = len(dst)
				leases.pendingAcks++
				dst = appendReusingMemory(dst)
				first, last := offsetBounds(p.Batches)
				leases.fillHeld(&dst[leases.heldIndex], first, last, now)
			case leases.heldIndex >= 0:
				leases.fillHeld(&dst[leases.heldIndex], 0, 1<<63-1, now)
				leases.heldIndex = -1 // it covers everything now
			}
		}
	}

	return dst
}

// appendReusingMemory appends an element and reuses the memory of an earlier one.
func appendReusingMemory(dst []policy.Held) []policy.Held {
	if len(dst) < cap(dst) {
		return dst[:len(dst)+1]
	}
	return append(dst, policy.Held{})
}

// offsetBounds returns the lowest and the highest offset of batches, which may be in any order.
func offsetBounds(batches codec.Array[codec.AckBatch]) (first, last int64) {
	first = 1<<63 - 1
	for b := range batches.All() {
		first = min(first, b.FirstOffset)
		last = max(last, b.LastOffset)
	}
	return first, last
}

// fillHeld fills dst with what is held from first to last.
func (leases *partitionLeases) fillHeld(dst *policy.Held, first, last int64, now time.Time) {
	dst.TopicID = leases.partition.Topic
	dst.Partition = leases.partition.Index
	dst.Acquired = dst.Acquired[:0]
	dst.Settled = leases.settledWithin(first, last)

	for _, s := range leases.spans[firstSpanAtOrAfter(leases.spans, first):] {
		if s.first > last {
			break
		}
		if !s.isPastRetention(now) {
			s.first = max(s.first, first)
			s.last = min(s.last, last)
			dst.Acquired = append(dst.Acquired, s.toAcquisition())
		}
	}
}
