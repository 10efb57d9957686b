package leases

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/batch"
	"github.com/ackproxy/ackproxy/policy"
)

// Member holds what was delivered to one member of a share group over one connection.
type Member struct {
	connection *Connection
	name

	// The connection's lock guards these four fields.
	holdings map[policy.PartitionID]*holding
	latest   *holding       // the latest result of findPartition
	heard    time.Time      // when it last acknowledged anything, or closed its session
	client   *policy.Client // the client that got the latest delivery

	absencesSeen uint64      // absenceTracker.added, when it last ended its own absence; only NoteRequest uses it
	found        foundHolder // only Holder uses it

	servedBy atomic.Pointer[Connection] // the latest other connection that has carried a request for it

	// A member with one partition needs no further allocation.
	first holding // used only once, because others may still refer to it after it is forgotten
}

var _ Holder = (*Member)(nil)

// Is reports whether m is this member. It is cheaper than calling Connection.Member.
func (m *Member) Is(group, member []byte) bool {
	return m.group == string(group) && m.id == string(member) && group != nil && member != nil
}

// Names returns the ids of the group and of the member.
func (m *Member) Names() (group, member string) { return m.group, m.id }

// FetchResult is what one ShareFetch answer delivers. Call Reset to use it again.
type FetchResult struct {
	Client     *policy.Client // the client that got the answer
	At         time.Time      // when it arrived, with a monotonic reading
	Lock       time.Duration
	WarmUp     bool // the fetch has opened a session without waiting, so a library may give its records back unseen
	Partitions []Delivery
	ranges     []Range // the ranges of all partitions
	spans      []span  // working memory of RecordDeliveries
}

// Delivery is what an answer delivers from one partition.
type Delivery struct {
	Partition policy.PartitionID
	Ranges    []Range // as received; only the first MaxRanges are kept
	Records   []byte  // the record batches, which are copied; nil: not available
}

// Range is a range of acquired offsets, as in the answer. First may be greater than Last.
type Range struct {
	First, Last int64
	Count       int16
}

const keepRanges = 64 // the most elements that an unused FetchResult keeps memory for

// Reset empties the result for reuse.
func (a *FetchResult) Reset(client *policy.Client, at time.Time) {
	clear(a.Partitions)
	clear(a.spans)
	if cap(a.ranges) > keepRanges || cap(a.Partitions) > keepRanges {
		*a = FetchResult{}
	}
	a.Client = client
	a.At = at
	a.Lock = 0
	a.WarmUp = false
	a.Partitions = a.Partitions[:0]
	a.ranges = a.ranges[:0]
	a.spans = a.spans[:0]
}

// Begin starts the next partition. Add its ranges with AddRange.
func (a *FetchResult) Begin(at policy.PartitionID, records []byte) {
	a.Partitions = append(a.Partitions, Delivery{Partition: at, Records: records})
}

// Add adds a range to the current partition. It returns false if the limit is reached.
func (a *FetchResult) Add(r Range) bool {
	const most = 1 << 16 // in one answer
	d := &a.Partitions[len(a.Partitions)-1]
	if len(d.Ranges) == MaxRanges || len(a.ranges) == most {
		return false
	}
	a.ranges = append(a.ranges, r)
	n := len(a.ranges)
	d.Ranges = a.ranges[n-len(d.Ranges)-1 : n : n]
	return true
}

// Records returns the number of offsets that the answer delivers, apart from known transaction markers.
func (a *FetchResult) Records() (n int64) {
	for _, d := range a.Partitions {
		markers := batch.AppendMarkers(nil, d.Records) // sorted
		for _, r := range d.Ranges {
			from, _ := slices.BinarySearch(markers, r.First)
			to, _ := slices.BinarySearch(markers, r.Last+1)
			n += min(max(r.Last-r.First+1-int64(to-from), 0), policy.MostCounted)
		}
	}
	return n
}

// Deliver notes what an answer delivers.
func (m *Member) Deliver(a *FetchResult) {
	like := span{acquired: a.At, lock: a.Lock}
	if a.Lock > 0 {
		like.until = a.At.Add(a.Lock)
	}
	t := m.connection.tracker
	for i := range a.Partitions {
		d := &a.Partitions[i]
		made := spansOf(a.spans[:0], d.Ranges, like)
		a.spans = made
		if len(made) == 0 {
			continue
		}
		markDense(made, d.Records)
		var kept *blob
		if t.KeepsRecords() {
			kept = keep(made, d.Records, t.maxBytes) // done without the lock, because it copies the records
		}
		m.deliver(d.Partition, made, kept, a)
		t.fit()
	}
}

// deliver notes what is delivered from one partition. cached has its records, or is nil.
func (m *Member) deliver(at policy.PartitionID, spans []span, kept *blob, a *FetchResult) {
	c := m.connection
	c.mu.Lock()
	h := m.current().holding(at, a.Client.Principal.Name)
	h.used = h.owner.uses.Add(1)
	if kept != nil {
		c.tracker.enter(kept, h)
	}
	h.redelivered(spans)
	h.unsettle(spans)
	proof, doubtful := h.shared.noteLeader(spans, a)
	if doubtful {
		proof.void(h)
	}
	if a.WarmUp {
		h.leftSession = a.At.Add(time.Nanosecond)
	}
	h.client = a.Client
	h.member.noteClient(a.Client)
	h.highest = max(h.highest, spans[len(spans)-1].last)
	h.due = sooner(h.due, spans[0].due()) // all new spans have the same end
	h.add(spans)
	if kept != nil && kept.spans == 0 {
		c.tracker.drop(kept)
	}
	c.unlock()
	if doubtful {
		proof.voidOthers(h)
	}
}

// noteClient notes who has got a delivery. The caller holds the connection's lock.
func (m *Member) noteClient(client *policy.Client) {
	if m.client == client {
		return
	}
	m.client = client
	m.connection.tracker.changes.Add(1)
}

// current returns the member that the connection has registered under m's name. That may be another object, if it was
// registered before m was.
func (m *Member) current() *Member {
	if m.hasHoldings() { // only a registered member has any
		return m
	}
	if now := m.connection.members[m.name]; now != nil {
		return now
	}
	return m
}

// hasPartitions reports whether m tracks any partition. It mostly avoids the map, which is not in the processor's cache.
func (m *Member) hasHoldings() bool { return m.latest != nil || len(m.holdings) > 0 }

// find returns the state of a partition, or nil. A request and its answer ask for the same one five times.
func (m *Member) find(at policy.PartitionID) *holding {
	if m.latest == nil || m.latest.partition != at {
		m.latest = m.holdings[at]
	}
	return m.latest
}

// holding returns the state of a partition, and creates it if necessary.
func (m *Member) holding(at policy.PartitionID, principal string) *holding {
	h := m.find(at)
	if h != nil && h.owner.name != principal { // the client has authenticated as another user
		h.forget()
		h = nil
	}
	if h != nil {
		return h
	}
	h = &m.first
	if h.member != nil {
		h = new(holding)
	}
	h.member = m
	h.partition = at
	h.spans = h.spanMemory[:0]
	if m.holdings == nil {
		m.holdings = map[policy.PartitionID]*holding{}
	}
	if m.connection.members == nil {
		m.connection.members = map[name]*Member{}
	}
	if len(m.holdings) == 0 {
		m.index(true)
	}
	m.holdings[at], m.connection.members[m.name] = h, m
	m.connection.tracker.register(h, principal)
	return h
}

// Held appends what the member holds in each partition that topics acknowledge. Each partition appears once. If topics
// name it once, the result covers the offsets from the first to the last one acknowledged. If topics name it several
// times, the result covers everything held. Call Settle with the result once the request is answered.
func (m *Member) Held(dst []policy.Held, topics codec.Array[codec.AckTopic]) []policy.Held {
	c := m.connection
	c.mu.Lock()
	defer c.mu.Unlock()
	m = m.current()
	if len(m.holdings) == 0 {
		return dst
	}
	c.marks++
	now := c.tracker.now()
	mark := c.marks
	looked := 0
	for topic := range topics.All() {
		for p := range topic.Partitions.All() {
			if p.Batches.Len() == 0 {
				continue
			}
			m.heard = now
			looked++
			c.breathe(looked)
			h := m.find(policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex})
			switch {
			case h == nil || len(h.spans)+len(h.settled) == 0:
			case h.mark != mark:
				h.mark = mark
				h.place = len(dst)
				h.asked++
				dst = extend(dst)
				first, last := bounds(p.Batches)
				h.held(&dst[h.place], first, last, now)
			case h.place >= 0:
				h.held(&dst[h.place], 0, 1<<63-1, now)
				h.place = -1 // it covers everything now
			}
		}
	}
	return dst
}

// extend appends an element and reuses the memory of an earlier one.
func extend(dst []policy.Held) []policy.Held {
	if len(dst) < cap(dst) {
		return dst[:len(dst)+1]
	}
	return append(dst, policy.Held{})
}

// bounds returns the lowest and the highest offset of batches, which may be in any order.
func bounds(batches codec.Array[codec.AckBatch]) (first, last int64) {
	first = 1<<63 - 1
	for b := range batches.All() {
		first = min(first, b.FirstOffset)
		last = max(last, b.LastOffset)
	}
	return first, last
}

// held fills dst with what is held from first to last.
func (h *holding) held(to *policy.Held, first, last int64, now time.Time) {
	to.TopicID = h.partition.Topic
	to.Partition = h.partition.Index
	to.Acquired = to.Acquired[:0]
	to.Settled = h.settledWithin(first, last)
	for _, s := range h.spans[from(h.spans, first):] {
		if s.first > last {
			break
		}
		if !s.over(now) {
			s.first = max(s.first, first)
			s.last = min(s.last, last)
			to.Acquired = append(to.Acquired, s.acquisition())
		}
	}
}
