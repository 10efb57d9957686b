package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Batch has the records that a member received with one response of a broker.
type Batch struct {
	Member   *Member
	Acquired int64
	Lock     int64 // without renewals; 0 if unknown
	records  int64
	parts    []part // ranges that are open, or that a rule still needs

	ended  [FaultKinds]int64 // records so far that could have had each fault
	faults [FaultKinds]int64
	took   int64 // until its latest acknowledgement; 0 before the first
	late   *LateBatch

	repeats  bool // it has records that are not known to have been released before
	accepted int64
	pace     pace       // as it was counted
	paced    *Partition // the partition whose series has counted the pace
}

// deliveryRange is a range of offsets in a batch whose records have had the same events.
type part struct {
	partition      *Partition
	first, last    int64
	lease          story.Lease
	successorAcked int64 // when the member acknowledged a later delivery of these expired records: see overlap.go
	count          uint8
	flags          partFlags
	cause          Cause // why the records may come again, if an event says so
}

type partFlags uint16

const (
	unannounced partFlags = 1 << iota // its share.acquire has not been read
	acked                             // the member has sent an Accept, a Release or a Reject
	released                          // it has sent a Release while it held the records
	renewed                           // the broker has applied a Renew
	finished                          // no rule needs the range any more
	// The flags below say what was counted, so that a second event does not count it again.
	countedEnd
	countedAnswer
	countedExpiry
	countedRefusal
	countedUnconfirmed
)

func (d *part) is(oneOf partFlags) bool { return d.flags&oneOf != 0 }

// once sets a flag, and reports whether it was not set before.
func (d *part) once(flag partFlags) bool {
	was := d.is(flag)
	d.flags |= flag
	return !was
}

// lacksRelease reports whether only the event about the delivery limit tells of a Release. The event of the Release itself,
// which names the dead letters, was not read.
func (d *part) lacksRelease() bool { return d.is(released) && !d.is(acked) }

func (d *part) size() int64 { return d.last - d.first + 1 }

// maxRange is more records than a broker delivers at once. A longer range is damage, and would overflow the counts.
const maxRange = 1 << 32

func validRange(first, last event.Offset) bool {
	return 0 <= first && first <= last && last <= ranges.Max && last-first < maxRange
}

func validDelivery(d *event.Delivery) bool { return validRange(d.First, d.Last) && d.Count > 0 }

// maxCount is the highest delivery count that is told apart. Brokers allow 25 at most.
const maxCount = 250

func countOf(d *event.Delivery) uint8 { return uint8(min(max(d.Count, 0), maxCount)) }

func (m *Member) findBatch(acquired int64) (index int, found bool) {
	return slices.BinarySearchFunc(m.batches, acquired, func(b *Batch, at int64) int { return cmp.Compare(b.Acquired, at) })
}

// getOrAddBatch returns the batch that was delivered at a time. Call removeFinishedRanges when done with it.
func (m *Member) batchAt(acquired int64) *Batch {
	i, found := m.findBatch(acquired)
	if !found {
		m.batches = slices.Insert(m.batches, i, &Batch{Member: m, Acquired: acquired})
	}
	return m.batches[i]
}

// removeFinishedRanges also removes the batch if no range is left. A range whose share.acquire may still be read stays, as when files come newest first. Otherwise that event would look like another delivery.
func (a *Ledger) tidy(b *Batch) {
	before := len(b.parts)
	b.parts = slices.DeleteFunc(b.parts, func(d part) bool { return d.is(finished) && !d.is(unannounced) })
	a.Used.Parts -= before - len(b.parts)
	if len(b.parts) > 0 {
		if cap(b.parts) > 4*len(b.parts) {
			b.parts = slices.Clone(b.parts)
		}
		return
	}
	if i, found := b.Member.findBatch(b.Acquired); found {
		b.Member.batches = slices.Delete(b.Member.batches, i, i+1)
	}
}

// splitOutRange returns the range that begins at first and ends at last or before, and splits a larger range for that. If no range has first, it returns nil. In both cases, end is the last offset for which the result holds. The range is valid until the next change of the batch.
func (a *Ledger) cut(b *Batch, p *Partition, first, last int64) (d *part, end int64) {
	// An acknowledgement goes through its offsets in order, so the rest of the latest split is the likely one.
	for i := len(b.parts) - 1; i >= 0; i-- {
		found := &b.parts[i]
		if found.partition != p || found.last < first {
			continue
		}
		if found.first > first {
			last = min(last, found.first-1)
			continue
		}
		whole := *found
		found.first = first
		found.last = min(last, whole.last)
		end = found.last
		if whole.first < first {
			a.addPart(b, whole, whole.first, first-1)
		}
		if whole.last > end {
			a.addPart(b, whole, end+1, whole.last)
		}
		return &b.parts[i], end
	}
	return nil, last
}

func (a *Ledger) addPart(b *Batch, like part, first, last int64) *part {
	like.first = first
	like.last = last
	b.parts = append(b.parts, like)
	b.Member.noteReceived(like.partition, last)
	a.Used.Parts++
	return &b.parts[len(b.parts)-1]
}

func (a *Ledger) deliver(b *Batch, like part, first, last int64) *part {
	d := a.addPart(b, like, first, last)
	p := d.partition
	b.records += d.size()
	p.Highest = max(p.Highest, last)
	p.LastDelivery = max(p.LastDelivery, b.Acquired)
	if d.count == 1 {
		p.Advanced = max(p.Advanced, b.Acquired)
	}
	if d.count == 1 && b.Acquired < a.Since {
		p.advancedBefore = max(p.advancedBefore, b.Acquired)
	}
	p.Topic.Group.HighestCount = max(p.Topic.Group.HighestCount, int(d.count))
	a.noteDelivery(b, d)
	a.countDelivery(b, d)
	a.addToBursts(b, d)
	if b.records == d.size() {
		a.recordBatch(b, p)
	}
	return d
}

// noteLock records the length of a lock without renewals.
func (b *Batch) noteLock(t *Topic, lock int64) {
	if lock <= 0 {
		return
	}
	b.Lock = lock
	if b.Acquired >= t.LockAt {
		t.Lock = lock
		t.LockAt = b.Acquired
	}
}

// acquire applies a share.acquire event.
func (a *Ledger) acquire(e *story.Event) {
	p, m := a.subjectOf(e)
	if m == nil {
		return
	}
	for _, offset := range e.Lease.Markers {
		if validRange(offset, offset) {
			a.noteMarkers(p, int64(offset), int64(offset))
		}
	}
	b := m.batchAt(e.At().UnixMicro())
	b.noteLock(p.Topic, e.Lease.LockTimeoutMs*1000)
	p.Topic.announced = true
	if e.Lease.LimitSource == event.LimitFromBroker {
		p.Topic.limitKnown = true
	}
	if e.Lease.ThrottleMs > 0 {
		a.countThrottling(e, b, p)
	}
	for i := range e.Lease.Ranges {
		if r := &e.Lease.Ranges[i]; validDelivery(r) {
			a.acquireRange(e, b, p, r)
		}
	}
	a.applyWaitingStrays(b, p)
	a.tidy(b)
}

// countThrottling is for a delivery that a quota has delayed, before its records are added to their batch.
func (a *Ledger) countThrottling(e *story.Event, b *Batch, p *Partition) {
	firstOfAnswer := b.records == 0 // each partition of the response states the same delay
	if firstOfAnswer {
		a.recordFor(p, timeline.Key{Measure: timeline.Throttled, Of: b.Member.Subject}, b.Acquired, e.Lease.ThrottleMs)
	}
	a.count(b.Member, &part{partition: p}, b.Acquired, func(c *Cell) {
		c.throttled += int64(e.Lease.Records)
		if firstOfAnswer {
			c.ThrottleTime += e.Lease.ThrottleMs * 1000
		}
	})
}

// acquireRange applies one range of a share.acquire event. Its markers are no records.
func (a *Ledger) acquireRange(e *story.Event, b *Batch, p *Partition, r *event.Delivery) {
	if r.Count == 1 {
		first := int64(r.First) + 1
		p.logBegins = Earliest(p.logBegins, first)
		a.count(b.Member, &part{partition: p}, b.Acquired, func(c *Cell) { c.extent.add(&extent{first, first, int64(r.Last) + 1, b.Acquired}) })
	}
	for offsets := range p.markers.Within(int64(r.First), int64(r.Last)) {
		isMarker := offsets.Value
		if !isMarker {
			a.acquireRecords(e, b, part{partition: p, count: countOf(r)}, offsets.First, offsets.Last)
		} else if r.Count > 1 {
			p.noteRedeliveredMarker(b, offsets.First, int64(r.Count))
		}
	}
}

// addAcquiredRecords adds the ranges that are missing from the batch. A range is there already if a later event about it was read first.
func (a *Ledger) acquireRecords(e *story.Event, b *Batch, like part, first, last int64) {
	for end := first - 1; end < last; first = end + 1 {
		var d *part
		d, end = a.cut(b, like.partition, first, last)
		if d == nil && e.RecoveredFrom != "" { // after a crash, an event can be written again under a new number
			known := like.partition.History.At(first, end)
			end = known.Last
			if known.Value.has(like.count) {
				continue
			}
		}
		if d == nil {
			d = a.deliver(b, like, first, end)
		}
		d.lease.Apply(e, first)
		if d.is(unannounced) { // it is no marker after all, so an expiry counts now
			d.flags &^= unannounced
			status := d.lease.Status()
			a.countEnd(b, d, &status, status.Changed)
		}
	}
}

// subjectOf returns the partition and the member of an event. The member is nil if the event does not count.
func (a *Ledger) subjectOf(e *story.Event) (*Partition, *Member) {
	p := a.partitionOf(e)
	if p == nil {
		return nil, nil
	}
	m := a.memberOf(e)
	if m != nil && a.isDuplicate(e, p, m) {
		a.addLetters(e)
		return p, nil
	}
	return p, m
}

// forEachRangeOfDelivery calls apply for the ranges of a logged delivery, from first to last. It adds the ranges that the log has not shown yet.
func (a *Ledger) eachNamed(e *story.Event, b *Batch, p *Partition, named *event.Delivery, first, last int64, apply func(*part)) {
	like := part{partition: p, count: countOf(named), flags: unannounced}
	for first <= last {
		d, end := a.cut(b, p, first, last)
		if d == nil {
			marker := p.markers.At(first, end)
			known := p.History.At(first, marker.Last)
			end = known.Last
			switch {
			case marker.Value:
			case !known.Value.has(like.count) || endsDelivery(e, first):
				d = a.deliver(b, like, first, end)
			case e.Type != event.TypeAck && e.Lease.Reason != event.ReasonReleased && b.Acquired < b.Member.Origin.readSince:
				d = a.deliver(b, like, first, end) // the known delivery count belonged to another delivery
			case e.Lease.Reason == event.ReasonReleased:
				// Older releases name the delivery limit only after the Release, whose range is gone by then.
				d = a.addPart(b, like, first, end)
				d.flags = acked | released | countedEnd | countedAnswer
			} // Any other event is about a delivery that has ended.
		}
		if d != nil {
			apply(d)
		}
		first = end + 1
	}
}

// endsDelivery reports whether an event has an acknowledgement that can succeed only once for each delivery.
func endsDelivery(e *story.Event, offset int64) bool {
	_, sent := e.Ack.Types(offset)
	return e.Verdict.State == event.VerdictAccepted && isFinal(sent)
}

func isFinal(ackType string) bool {
	return ackType == event.AckAccept || ackType == event.AckRelease || ackType == event.AckReject
}

// lapseCauses has the causes by the reason of a lapse, if the lock had not expired. A record comes again before that
// only from a new leader.
var lapseCauses = map[string]Cause{
	event.ReasonSessionClosed:    CauseSessionClosed,
	event.ReasonConnectionClosed: CauseConnectionClosed,
	event.ReasonBrokerClosed:     CauseBrokerClosed,
	event.ReasonProxyStopped:     CauseProxyStopped,
	event.ReasonLeaderChanged:    CauseLeaderChanged,
	event.ReasonRedelivered:      CauseLeaderChanged,
}

// lapse applies a share.lease_lapsed or share.presumed_archived event.
func (a *Ledger) lapse(e *story.Event) {
	p, m := a.subjectOf(e)
	if m == nil {
		return
	}
	if e.Lease.Reason == event.ReasonConnectionClosed {
		m.leftAt = max(m.leftAt, e.At().UnixMicro())
	}
	for i := range e.Lease.Ranges {
		r := &e.Lease.Ranges[i]
		if !validDelivery(r) {
			continue
		}
		if !r.Acquired.IsZero() {
			b := m.batchAt(r.Acquired.UnixMicro())
			a.eachNamed(e, b, p, r, int64(r.First), int64(r.Last), func(d *part) { a.applyLapse(e, r, b, d) })
			a.tidy(b)
			continue
		}
		for first := int64(r.First); first <= int64(r.Last); {
			b, end := m.latestWith(p, countOf(r), first, int64(r.Last))
			if b != nil {
				var d *part
				d, end = a.cut(b, p, first, end)
				a.applyLapse(e, r, b, d)
			}
			first = end + 1
		}
	}
}

func (a *Ledger) applyLapse(e *story.Event, r *event.Delivery, b *Batch, d *part) {
	at := e.At().UnixMicro()
	d.lease.Apply(e, d.first)
	if e.Lease.Reason == event.ReasonReleased {
		d.flags &^= finished
		if d.once(released) && !d.is(acked) {
			a.noteRelease(d)
		}
		return
	}
	if d.first < d.partition.forgottenBelow {
		a.Dropped.add(at, &a.Dropped.Undecided, d.size())
	}
	cause := lapseCauses[e.Lease.Reason]
	if e.Lease.Expired(*r) {
		cause = CauseLockExpired
	}
	if cause != CauseLockExpired { // countExpiry records an expiry
		a.record(timeline.LockEnded, e.Lease.Reason, b.Member, d, at)
	}
	if e.Type == event.TypePresumedArchived {
		a.recordFor(d.partition, timeline.Key{Measure: timeline.LastDelivery, Of: timeline.Group}, at, d.size())
	}
	d.cause = cmp.Or(d.cause, cause)
	status := d.lease.Status()
	a.countEnd(b, d, &status, at)
}
