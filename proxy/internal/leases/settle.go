package leases

import (
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// ackBuffer has room for the acknowledgements of a usual request.
type ackBuffer struct {
	partitions [8]policy.Decided
	pieces     [32]policy.Piece
}

var ackBufferPool = sync.Pool{New: func() any { return new(ackBuffer) }}

// parseAcks returns what a request acknowledges. A request with too many pieces settles nothing, and its leases stay
// until their locks end.
func (b *ackBuffer) parseAcks(r *policy.Request) []policy.Decided {
	acks, _ := policy.AskedInto(r, b.partitions[:], b.pieces[:])
	return acks
}

// Settle records what a broker's response says about acknowledgements, and about the end of a share session. Records
// that were delivered after the request had passed are not affected.
//
// A TxnShareAcknowledge settles nothing, because it takes effect only when its transaction commits.
func (m *Member) Settle(o *policy.Outcome) {
	r := &o.Request
	succeeded := o.Reply.State == policy.Answered && o.Reply.ErrorCode == 0
	applied := o.Kind == policy.Acknowledgement && succeeded && r.Carrier != policy.TxnShareAcknowledge
	if !applied && len(r.Held) == 0 {
		return
	}

	var acks []policy.Decided
	if o.Decision != nil {
		acks = o.Decision.Partitions
	} else if applied && len(r.Held) > 0 {
		b := ackBufferPool.Get().(*ackBuffer)
		defer ackBufferPool.Put(b)
		acks = b.parseAcks(r)
	}

	c := m.connection
	c.mu.Lock()
	defer c.unlockAndReportLapses()

	m = m.registeredInstance()
	m.decrementPendingAcks(r.Held)
	if !applied {
		return
	}
	if r.ClosesSession() { // the broker releases whatever this request does not acknowledge
		defer m.releaseLeasesBefore(policy.SessionClosed, r.Received)
	}

	mark := m.markAcceptedPartitions(o.Reply.Partitions, r.Received)
	lockDuration := time.Duration(o.Reply.LockTimeoutMs) * time.Millisecond
	for i := range acks {
		d := &acks[i]
		c.yieldLockPeriodically(i + 1)
		leases := m.findPartition(policy.PartitionID{Topic: d.TopicID, Index: d.Index})
		if leases != nil && leases.mark == mark {
			leases.rememberRenewsAppliedAsOtherType(d.Pieces, r.Received)
			leases.applyAcceptedAcks(d.Pieces, r.Received, lockDuration)
		} else if leases != nil {
			leases.markRefusedAcks(d.Pieces, r.Received)
		}
	}
}

// markRefusedAcks records the acknowledgements that the broker has refused after their locks. The leases stay, for a
// dead letter.
func (leases *partitionLeases) markRefusedAcks(pieces []policy.Piece, receivedAt time.Time) {
	leases.editForwardedSpans(pieces, func(s *leaseSpan, ack offsetRange) bool {
		s.refused = s.refused || (ack.ackType != policy.Renew && !s.isLockedAt(receivedAt))
		if s.void && ack.ackType == policy.Accept && s.forwardedAckType != policy.Reject { // no policy may have seen it
			s.forwardedAckType = policy.Accept
		}
		return true
	})
}

// AssumeAccepted records the acknowledgements of a request whose response nobody reads. It assumes that the broker
// accepts all of them.
func (m *Member) AssumeAccepted(r *policy.Request) {
	if r.Carrier == policy.TxnShareAcknowledge || !m.connection.HoldsRecords() {
		return
	}

	b := ackBufferPool.Get().(*ackBuffer)
	defer ackBufferPool.Put(b)

	acks := b.parseAcks(r)
	c := m.connection

	c.mu.Lock()
	defer c.unlockAndReportLapses()

	m = m.registeredInstance()
	if r.ClosesSession() {
		defer m.releaseLeasesBefore(policy.SessionClosed, r.Received)
	}

	for i := range acks {
		c.yieldLockPeriodically(i + 1)
		if leases := m.findPartition(policy.PartitionID{
			Topic: acks[i].TopicID,
			Index: acks[i].Index,
		}); leases != nil {
			leases.applyAcceptedAcks(acks[i].Pieces, r.Received, 0)
		}
	}
}

// decrementPendingAcks records that a request with acknowledgements for held has been answered.
func (m *Member) decrementPendingAcks(held []policy.Held) {
	for i := range held {
		m.connection.yieldLockPeriodically(i + 1)
		if leases := m.findPartition(policy.PartitionID{
			Topic: held[i].TopicID,
			Index: held[i].Partition,
		}); leases != nil && leases.pendingAcks > 0 {
			leases.pendingAcks--
		}
	}
}

// applyAcceptedAcks ends or renews the leases whose acknowledgements the broker has accepted. receivedAt is when the
// proxy got the request. lockDuration is from the response; 0 means unchanged.
func (leases *partitionLeases) applyAcceptedAcks(
	pieces []policy.Piece,
	receivedAt time.Time,
	lockDuration time.Duration,
) {
	var memory [inlineRanges]offsetRange
	ranges := memory[:0]
	for i := range pieces {
		p := &pieces[i]
		if p.Withheld {
			continue
		}
		last := len(ranges) - 1
		isAdjacent := last >= 0 && ranges[last].last+1 == p.First
		if isAdjacent && ranges[last].ackType != policy.Renew && p.Forwarded != policy.Renew {
			ranges[last].last = p.Last // neighbours that both end a lease are one range
		} else {
			ranges = append(ranges, offsetRange{first: p.First, last: p.Last, ackType: p.Forwarded})
		}
	}

	leases.editSpansInRanges(ranges, func(p *leaseSpan, ack offsetRange) bool {
		if p.acquiredAt.After(receivedAt) {
			return true
		}
		if ack.ackType == policy.Renew {
			p.renewLock(receivedAt, lockDuration)
			return true
		}
		return false
	})
}

// RecordForwarded records which acknowledgements policies have forwarded. Until the broker has accepted them, a client
// may repeat them any number of times.
func (m *Member) RecordForwarded(d *policy.Decision) {
	c := m.connection
	c.mu.Lock()
	defer c.unlockAndReportLapses()

	m = m.registeredInstance()
	for i := range d.Partitions {
		p := &d.Partitions[i]
		c.yieldLockPeriodically(i + 1)
		if leases := m.findPartition(policy.PartitionID{Topic: p.TopicID, Index: p.Index}); leases != nil {
			leases.editForwardedSpans(p.Pieces, func(s *leaseSpan, ack offsetRange) bool {
				s.forwardedAckType = ack.ackType
				return true
			})
		}
	}
}

// markAcceptedPartitions marks the partitions whose acknowledgements the broker accepted, and returns the mark. It also
// notes which partitions the broker no longer leads.
func (m *Member) markAcceptedPartitions(rows []policy.PartitionResult, receivedAt time.Time) (acceptedMark uint64) {
	c := m.connection
	c.lastMark++
	mark := c.lastMark
	for i := range rows {
		c.yieldLockPeriodically(i + 1)
		p := &rows[i]
		switch leases := m.findPartition(policy.PartitionID{Topic: p.TopicID, Index: p.Partition}); {
		case leases == nil:
		case p.ErrorCode == 0:
			leases.mark = mark
		case isNotLeaderError(p.ErrorCode):
			leases.voidLeasesHeldAt(receivedAt)
		}
	}

	return mark
}

// releaseLeasesBefore handles the end of the member's share session: the broker releases everything that it delivered
// before.
func (m *Member) releaseLeasesBefore(reason policy.LapseReason, before time.Time) {
	m.lastAckAt = m.connection.tracker.now()
	all := []policy.Piece{{First: 0, Last: 1<<63 - 1}}
	for _, leases := range m.partitions {
		leases.markLapsed(reason, func(s *leaseSpan) bool { return !s.lapsed && !s.acquiredAt.After(before) })
		leases.editForwardedSpans(all, func(p *leaseSpan, _ offsetRange) bool { return p.acquiredAt.After(before) })
		leases.setSettled(nil)
	}
}

// renewLock records that a lock was renewed. The new lock lasts at least from the time when the proxy got the request.
func (s *leaseSpan) renewLock(at time.Time, lockDuration time.Duration) {
	if lockDuration > 0 {
		s.lockDuration = lockDuration
	}
	if until := at.Add(s.lockDuration); s.lockDuration > 0 && until.After(s.lockedUntil) {
		s.lockedUntil = until
		s.lapsed = false
	}
}
