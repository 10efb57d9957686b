package leases

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
)

// Sweep finds leases whose lock has run out, and forgets those that ended long ago. Call it about once a second. It
// skips partitions with an unanswered acknowledgement, because the broker may have accepted that in time.
func (t *Tracker) Sweep() {
	now := t.now()
	t.forEachPartition(func(leases *partitionLeases) {
		if leases.pendingAcks == 0 && !leases.nextSweepAt.IsZero() && !now.Before(leases.nextSweepAt) {
			leases.sweepExpired(now)
		}
		if leases.member.connection.ended && len(leases.spans) == 0 {
			leases.removeFromTracker()
		}
	})
	t.clearEvictionCandidates()
	t.absent.dropDepartedMembers(now)
}

// sweepExpired does the work of Sweep for one partition, and sets the time of its next sweep.
func (leases *partitionLeases) sweepExpired(now time.Time) {
	leases.recordLockExpiry(now)
	leases.markLapsed(policy.LockExpired, func(s *leaseSpan) bool { return s.isDueToLapse(now) })
	leases.nextSweepAt = time.Time{}
	var current []leaseSpan
	for _, s := range leases.spans {
		if !s.isPastRetention(now) {
			current = append(current, s)
			leases.nextSweepAt = times.EarlierNonZero(leases.nextSweepAt, s.nextSweepTime())
		}
	}
	leases.replaceSpans(current)
}

// markLapsed marks the selected spans of a partition as lapsed, and queues the report to the observers.
func (leases *partitionLeases) markLapsed(reason policy.LapseReason, selects func(*leaseSpan) bool) {
	var ended, void, voidWithoutNewLeader []policy.Acquisition
	for i := range leases.spans {
		if s := &leases.spans[i]; selects(s) {
			s.lapsed = true
			switch {
			case leases.member.connection.tracker.onLapse == nil:
			case s.sawNewLeader:
				void = append(void, s.toAcquisition())
			case s.void:
				voidWithoutNewLeader = append(voidWithoutNewLeader, s.toAcquisition())
			default:
				ended = append(ended, s.toAcquisition())
			}
		}
	}

	leases.queueLapseReport(policy.Lapse{Why: reason}, ended)
	leases.queueLapseReport(policy.Lapse{Why: policy.LeaderChanged}, void)
	leases.queueLapseReport(policy.Lapse{Why: policy.LeaderChanged, NewLeaderUnseen: true}, voidWithoutNewLeader)
}

// RecordStalledBroker records that the client has closed the connection while the broker's response was seconds late.
// Clients drop the acknowledgements of such a connection, so it also explains the locks that expire later.
func (c *Connection) RecordStalledBroker() { c.hasStalledBroker.Store(true) }

// queueLapseReport completes a report to the observers, and queues it. unlockAndReportLapses sends it.
func (leases *partitionLeases) queueLapseReport(l policy.Lapse, ended []policy.Acquisition) {
	if len(ended) > 0 {
		l.Client = leases.client
		l.Group = leases.member.group
		l.Member = leases.member.id
		l.TopicID = leases.partition.Topic
		l.Partition = leases.partition.Index
		l.Acquired = ended
		l.Records = leases.member
		l.BrokerStalled = leases.member.connection.hasStalledBroker.Load()
		leases.member.connection.lapses = append(leases.member.connection.lapses, l)
	}
}

// reportLapsesOfRedelivered finds leases that must have ended unnoticed, because their offsets are delivered again.
// delivered has the new spans, which replace the old ones.
func (leases *partitionLeases) reportLapsesOfRedelivered(delivered []leaseSpan) {
	// nearly always the case
	if n := len(leases.spans); leases.member.connection.tracker.onLapse == nil || n == 0 ||
		leases.spans[n-1].last < delivered[0].first {
		return
	}
	if leases.pendingAcks > 0 { // a Release over another connection has not been answered yet
		return
	}

	var ended []policy.Acquisition
	splitAndEditSpans(nil, leases.spans, spansToRanges(delivered), func(s *leaseSpan, _ offsetRange) bool {
		if !s.lapsed {
			ended = append(ended, s.toAcquisition())
		}
		return false
	})
	leases.queueLapseReport(policy.Lapse{Why: policy.Redelivered}, ended)
}

// isDueToLapse reports whether it is time to report the end of the span's lock.
func (s *leaseSpan) isDueToLapse(now time.Time) bool {
	return !s.lapsed && !s.lockedUntil.IsZero() && now.Sub(s.lockedUntil) >= lapseGracePeriod
}

// nextSweepTime returns when a span lapses. For a span that has lapsed, it returns when to forget it. Zero means that
// the end of the lock is unknown.
func (s *leaseSpan) nextSweepTime() time.Time {
	switch {
	case s.lockedUntil.IsZero():
		return time.Time{}
	case s.lapsed:
		return s.lockedUntil.Add(expiredLeaseRetention)
	}
	return s.lockedUntil.Add(lapseGracePeriod)
}
