package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Batch has the records that a member received with one response of a broker.
type Batch struct {
	Member   *Member
	Acquired micros.Time
	Lock     micros.Duration // without renewals; 0 if unknown
	records  int64
	ranges   []deliveryRange // ranges that are open, or that a rule still needs

	endedRecords  [FaultKinds]int64 // records so far that could have had each fault
	faultyRecords [FaultKinds]int64
	holdTime      micros.Duration // until its latest acknowledgement; 0 before the first
	late          *LateBatch

	hasRepeats      bool // it has records that are not known to have been released before
	acceptedRecords int64
	pace            logTimeSums // as it was counted
	pacePartition   *Partition  // the partition whose series has counted the pace
}

// deliveryRange is a range of offsets in a batch whose records have had the same events.
type deliveryRange struct {
	partition   *Partition
	first, last int64
	lease       story.Lease
	// when the member acknowledged a later delivery of these expired records: see overlap.go
	successorAckedAt micros.Time
	deliveryCount    uint8
	flags            rangeFlags
	cause            Cause // why the records may come again, if an event says so
}

type rangeFlags uint16

const (
	flagNoAcquireEvent     rangeFlags = 1 << iota // its share.acquire has not been read
	flagAcked                                     // the member has sent an Accept, a Release or a Reject
	flagReleased                                  // it has sent a Release while it held the records
	flagRenewed                                   // the broker has applied a Renew
	flagAcceptedAfterClose                        // an Accept in time, but on a new connection, got no error
	flagFinished                                  // no rule needs the range any more
	// The flags below say what was counted, so that a second event does not count it again.
	flagCountedEnd
	flagCountedAppliedAck
	flagCountedExpiry
	flagCountedRefusal
	flagCountedUnconfirmed
)

func (delivery *deliveryRange) hasAnyFlag(oneOf rangeFlags) bool { return delivery.flags&oneOf != 0 }

// setFlagOnce sets a flag, and reports whether it was not set before.
func (delivery *deliveryRange) setFlagOnce(flag rangeFlags) (wasUnset bool) {
	was := delivery.hasAnyFlag(flag)
	delivery.flags |= flag
	return !was
}

// isReleaseEventMissing reports whether only the event about the delivery limit tells of a Release. The event of the
// Release itself, which names the dead letters, was not read.
func (delivery *deliveryRange) isReleaseEventMissing() bool {
	return delivery.hasAnyFlag(flagReleased) && !delivery.hasAnyFlag(flagAcked)
}

func (delivery *deliveryRange) size() int64 { return delivery.last - delivery.first + 1 }

// maxRangeSize is more records than a broker delivers at once. A longer range is damage, and would overflow the counts.
const maxRangeSize = 1 << 32

func isValidRange(first, last event.Offset) bool {
	return 0 <= first && first <= last && last <= ranges.Max && last-first < maxRangeSize
}

func isValidDelivery(d *event.Delivery) bool { return isValidRange(d.First, d.Last) && d.Count > 0 }

// maxDeliveryCount is the highest delivery count that is told apart. Brokers allow 25 at most.
const maxDeliveryCount = 250

func clampedDeliveryCount(d *event.Delivery) uint8 {
	return uint8(min(max(d.Count, 0), maxDeliveryCount))
}

func (m *Member) findBatch(acquired micros.Time) (index int, found bool) {
	return slices.BinarySearchFunc(m.batches, acquired, func(b *Batch, at micros.Time) int {
		return cmp.Compare(b.Acquired, at)
	})
}

// getOrAddBatch returns the batch that was delivered at a time. Call removeFinishedRanges when done with it.
func (l *Ledger) getOrAddBatch(m *Member, acquired micros.Time) *Batch {
	i, found := m.findBatch(acquired)
	if !found {
		if b := l.findBatchInOtherPluginRun(m, acquired); b != nil {
			return b
		}
		m.batches = slices.Insert(m.batches, i, &Batch{Member: m, Acquired: acquired})
	}
	return m.batches[i]
}

// removeFinishedRanges also removes the batch if no range is left. A range whose share.acquire may still be read stays,
// as when files come newest first. Otherwise that event would look like another delivery.
func (l *Ledger) removeFinishedRanges(b *Batch) {
	before := len(b.ranges)
	b.ranges = slices.DeleteFunc(b.ranges, func(delivery deliveryRange) bool {
		return delivery.hasAnyFlag(flagFinished) && !delivery.hasAnyFlag(flagNoAcquireEvent)
	})
	l.Used.Ranges -= before - len(b.ranges)

	if len(b.ranges) > 0 {
		if cap(b.ranges) > 4*len(b.ranges) {
			b.ranges = slices.Clone(b.ranges)
		}
		return
	}
	if i, found := b.Member.findBatch(b.Acquired); found {
		b.Member.batches = slices.Delete(b.Member.batches, i, i+1)
	}
}

// splitOutRange returns the range that begins at first and ends at last or before, and splits a larger range for that.
// If no range has first, it returns nil. In both cases, end is the last offset for which the result holds. The range is
// valid until the next change of the batch.
func (l *Ledger) splitOutRange(b *Batch, p *Partition, first, last int64) (delivery *deliveryRange, end int64) {
	// An acknowledgement goes through its offsets in order, so the rest of the latest split is the likely one.
	for i := len(b.ranges) - 1; i >= 0; i-- {
		found := &b.ranges[i]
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
			l.addRange(b, whole, whole.first, first-1)
		}
		if whole.last > end {
			l.addRange(b, whole, end+1, whole.last)
		}
		return &b.ranges[i], end
	}

	return nil, last
}

func (l *Ledger) addRange(b *Batch, template deliveryRange, first, last int64) *deliveryRange {
	template.first = first
	template.last = last
	b.ranges = append(b.ranges, template)
	b.Member.raiseHighestOffset(template.partition, last)
	l.Used.Ranges++
	return &b.ranges[len(b.ranges)-1]
}

func (l *Ledger) addNewDelivery(b *Batch, template deliveryRange, first, last int64) *deliveryRange {
	delivery := l.addRange(b, template, first, last)
	p := delivery.partition
	b.records += delivery.size()
	p.Highest = max(p.Highest, last)
	p.LastDelivery = max(p.LastDelivery, b.Acquired)

	if delivery.deliveryCount == 1 {
		p.AdvancedAt = max(p.AdvancedAt, b.Acquired)
	}
	if delivery.deliveryCount == 1 && b.Acquired < l.Since {
		p.advancedBeforePeriodAt = max(p.advancedBeforePeriodAt, b.Acquired)
	}

	p.Topic.Group.HighestCount = max(p.Topic.Group.HighestCount, int(delivery.deliveryCount))
	l.addDeliveryToHistory(b, delivery)
	l.countDelivery(b, delivery)
	l.addToDeliveryBursts(b, delivery)

	if b.records == delivery.size() {
		l.addBatchToTimeline(b, p)
	}
	return delivery
}

// recordLockDuration records the length of a lock without renewals.
func (b *Batch) recordLockDuration(t *Topic, lock micros.Duration) {
	if lock <= 0 {
		return
	}
	b.Lock = lock
	if b.Acquired >= t.LockAt {
		t.Lock = lock
		t.LockAt = b.Acquired
	}
}

// applyAcquireEvent applies a share.acquire event.
func (l *Ledger) applyAcquireEvent(e *story.Event) {
	p, m := l.resolvePartitionAndMember(e)
	if m == nil {
		return
	}

	for _, offset := range e.Lease.Markers {
		if isValidRange(offset, offset) {
			l.markOffsetsWithoutRecord(p, int64(offset), int64(offset))
		}
	}

	b := l.getOrAddBatch(m, eventTime(e))
	b.recordLockDuration(p.Topic, micros.FromMillis(e.Lease.LockTimeoutMs))
	p.Topic.hasAcquireEvents = true

	if limit := e.Lease.DeliveryLimit; e.Lease.LimitSource == event.LimitFromBroker && limit > 0 {
		p.Topic.lowestLimit = min(cmp.Or(p.Topic.lowestLimit, limit), limit)
	}
	if e.Lease.ThrottleMs > 0 {
		l.countQuotaThrottling(e, b, p)
	}

	for i := range e.Lease.Ranges {
		if r := &e.Lease.Ranges[i]; isValidDelivery(r) {
			l.applyAcquiredRange(e, b, p, r)
		}
	}

	l.matchWaitingAcksToBatch(b, p)
	l.removeFinishedRanges(b)
}

// countQuotaThrottling is for a delivery that a quota has delayed, before its records are added to their batch.
func (l *Ledger) countQuotaThrottling(e *story.Event, b *Batch, p *Partition) {
	firstInResponse := b.records == 0 // each partition of the response states the same delay
	if firstInResponse {
		l.addToTimeline(p, timeline.Key{
			Measure: timeline.Throttled,
			Of:      b.Member.Subject,
		}, b.Acquired, e.Lease.ThrottleMs)
	}

	l.updateMemberAndTopicCells(b.Member, &deliveryRange{partition: p}, b.Acquired, func(c *Cell) {
		c.throttled += int64(e.Lease.Records)
		if firstInResponse {
			c.ThrottleTime += micros.FromMillis(e.Lease.ThrottleMs)
		}
	})
}

// applyAcquiredRange applies one range of a share.acquire event. Its markers are no records.
func (l *Ledger) applyAcquiredRange(e *story.Event, b *Batch, p *Partition, r *event.Delivery) {
	if r.Count == 1 {
		first := someOffset(int64(r.First))
		p.firstLoggedOffset.lowerTo(first)
		l.updateMemberAndTopicCells(b.Member, &deliveryRange{partition: p}, b.Acquired, func(c *Cell) {
			c.extent.merge(&deliveredOffsets{
				Lowest:              first,
				lowestFirstDelivery: first,
				firstDeliveriesEnd:  int64(r.Last) + 1,
				highestAt:           b.Acquired,
			})
		})
	}

	for offsets := range p.markers.Within(int64(r.First), int64(r.Last)) {
		isMarker := offsets.Value
		if !isMarker {
			l.addAcquiredRecords(e, b, deliveryRange{
				partition:     p,
				deliveryCount: clampedDeliveryCount(r),
			}, offsets.First, offsets.Last)
		} else if r.Count > 1 {
			p.recordRedeliveredTxnMarker(b, offsets.First, int64(r.Count))
		}
	}
}

// addAcquiredRecords adds the ranges that are missing from the batch. A range is there already if a later event about
// it was read first.
func (l *Ledger) addAcquiredRecords(e *story.Event, b *Batch, template deliveryRange, first, last int64) {
	for end := first - 1; end < last; first = end + 1 {
		var delivery *deliveryRange
		delivery, end = l.splitOutRange(b, template.partition, first, last)
		if delivery == nil && b.Member.wasReadFromOtherRun(e, template.partition, first) {
			known := template.partition.History.At(first, end)
			end = known.Last
			if known.Value.hasDeliveryCount(template.deliveryCount) {
				continue
			}
		}

		if delivery == nil {
			delivery = l.addNewDelivery(b, template, first, end)
		}

		l.recordWriter(e, b.Member, template.partition, first, end)
		delivery.lease.Apply(e, first)
		if delivery.hasAnyFlag(flagNoAcquireEvent) { // it is no marker after all, so an expiry counts now
			delivery.flags &^= flagNoAcquireEvent
			status := delivery.lease.Status()
			l.countSamplesAndExpiryAtDeliveryEnd(b, delivery, &status, status.Changed)
		}
	}
}

// resolvePartitionAndMember returns the partition and the member of an event. The member is nil if the event does not
// count.
func (l *Ledger) resolvePartitionAndMember(e *story.Event) (*Partition, *Member) {
	p := l.getOrAddPartition(e)
	if p == nil {
		return nil, nil
	}
	m := l.getOrAddMember(e)
	if m != nil && l.detectDuplicateFromChainedProxy(e, p, m) {
		l.recordDeadLettersOfEvent(e)
		return p, nil
	}
	return p, m
}

// forEachRangeOfDelivery calls apply for the ranges of a logged delivery, from first to last. It adds the ranges that
// the log has not shown yet.
func (l *Ledger) forEachRangeOfDelivery(
	e *story.Event,
	b *Batch,
	p *Partition,
	logged *event.Delivery,
	first, last int64,
	apply func(*deliveryRange),
) {
	template := deliveryRange{partition: p, deliveryCount: clampedDeliveryCount(logged), flags: flagNoAcquireEvent}
	for first <= last {
		delivery, end := l.splitOutRange(b, p, first, last)
		if delivery == nil {
			marker := p.markers.At(first, end)
			known := p.History.At(first, marker.Last)
			end = known.Last
			isKnown := known.Value.hasDeliveryCount(template.deliveryCount)
			switch {
			case marker.Value:
			case isKnown && e.Type == event.TypeAck && b.Member.wasReadFromOtherRun(e, p, first):
			case !isKnown || hasAppliedFinalAck(e, first):
				delivery = l.addNewDelivery(b, template, first, end)
			case e.Type != event.TypeAck && e.Lease.Reason != event.ReasonReleased &&
				b.Acquired < b.Member.Origin.readSince:
				// the known delivery count belonged to another delivery
				delivery = l.addNewDelivery(b, template, first, end)
			case e.Lease.Reason == event.ReasonReleased:
				// Older releases name the delivery limit only after the Release, whose range is gone by then.
				delivery = l.addRange(b, template, first, end)
				delivery.flags = flagAcked | flagReleased | flagCountedEnd | flagCountedAppliedAck
			} // Any other event is about a delivery that has ended.
		}

		if delivery != nil {
			apply(delivery)
		}
		first = end + 1
	}
}

// hasAppliedFinalAck reports whether an event has an acknowledgement that can succeed only once for each delivery.
func hasAppliedFinalAck(e *story.Event, offset int64) bool {
	_, forwardedType := e.Ack.Types(offset)
	return e.Verdict.State == event.VerdictAccepted && isFinalAckType(forwardedType)
}

func isFinalAckType(ackType string) bool {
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

// applyLapseEvent applies a share.lease_lapsed or share.presumed_archived event.
func (l *Ledger) applyLapseEvent(e *story.Event) {
	p, m := l.resolvePartitionAndMember(e)
	if m == nil {
		return
	}
	if e.Lease.Reason == event.ReasonConnectionClosed {
		m.leftAt = max(m.leftAt, eventTime(e))
	}

	for i := range e.Lease.Ranges {
		r := &e.Lease.Ranges[i]
		if !isValidDelivery(r) {
			continue
		}

		if !r.Acquired.IsZero() {
			b := l.getOrAddBatch(m, micros.FromTime(r.Acquired))
			l.forEachRangeOfDelivery(e, b, p, r, int64(r.First), int64(r.Last), func(delivery *deliveryRange) {
				l.applyLapseToRange(e, r, b, delivery)
			})
			l.removeFinishedRanges(b)
			continue
		}

		for first := int64(r.First); first <= int64(r.Last); {
			b, end := m.latestBatchWithOffset(p, clampedDeliveryCount(r), first, int64(r.Last))
			if b != nil {
				var delivery *deliveryRange
				delivery, end = l.splitOutRange(b, p, first, end)
				l.applyLapseToRange(e, r, b, delivery)
			}
			first = end + 1
		}
	}
}

func (l *Ledger) applyLapseToRange(e *story.Event, r *event.Delivery, b *Batch, delivery *deliveryRange) {
	at := eventTime(e)
	delivery.lease.Apply(e, delivery.first)
	if e.Lease.Reason == event.ReasonReleased {
		delivery.flags &^= flagFinished
		if delivery.setFlagOnce(flagReleased) && !delivery.hasAnyFlag(flagAcked) {
			l.addReleaseToHistory(delivery)
		}
		return
	}

	if delivery.first < delivery.partition.historyEvictedBelow {
		l.Dropped.add(at, &l.Dropped.Undecided, delivery.size())
	}

	cause := lapseCauses[e.Lease.Reason]
	if e.Lease.Expired(*r) {
		cause = CauseLockExpired
	}
	if cause != CauseLockExpired { // countExpiry records an expiry
		l.addRangeToTimeline(timeline.LockEnded, e.Lease.Reason, b.Member, delivery, at)
	}

	if e.Type == event.TypePresumedArchived {
		l.addToTimeline(delivery.partition, timeline.Key{
			Measure: timeline.LastDelivery,
			Of:      timeline.Group,
		}, at, delivery.size())
	}

	delivery.cause = cmp.Or(delivery.cause, cause)
	status := delivery.lease.Status()
	l.countSamplesAndExpiryAtDeliveryEnd(b, delivery, &status, at)
}
