package consumertest

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// RecordPosition is the position of a record.
type RecordPosition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// String returns the form that "ackproxy explain" takes.
func (p RecordPosition) String() string {
	return fmt.Sprintf("%s/%d/%d", p.Topic, p.Partition, p.Offset)
}

// recordState is the state of a record.
type recordState struct {
	Record
	position      RecordPosition
	deliveries    int
	deliveryCount int  // the highest delivery count
	finalAckType  int8 // Accept or Reject, if the broker got one for the latest delivery and has not refused it
	confirmed     bool // the broker has responded to that acknowledgement
	finished      bool // the broker does not deliver it again

	firstDelivery time.Time
	lastDelivery  time.Time
	ackSent       bool      // the consumer has sent an acknowledgement for it
	settledAt     time.Time // when it was first confirmed or finished

	holds []*hold // trial.mu guards them
}

func (s *recordState) isRejected() bool           { return s.finalAckType == policy.Reject }
func (s *recordState) isArchived() bool           { return s.finished && s.finalAckType == 0 }
func (s *recordState) isRejectedOrArchived() bool { return s.isRejected() || s.isArchived() }
func (s *recordState) isUnsettled() bool          { return !s.finished && s.finalAckType == 0 }

// recordTracker has the state of all records, and the times that expectations are measured by.
type recordTracker struct {
	entries    []*recordState
	partitions [][]*recordState // by partition and offset

	mu          sync.Mutex
	acksByType  map[int8]int // acknowledged records by type, whatever the response was
	timings     timings
	maxDelivery int // the most records in one delivery from a partition
}

type timings struct {
	lastProgressAt  time.Time // when a record was last settled; zero before the first delivery
	firstDeliveryAt time.Time
	firstFaultAt    time.Time
	lastFaultAt     time.Time
	lastFault       string        // the name of its rule
	maxStall        time.Duration // the longest time without progress
	lockDuration    time.Duration // as the broker reports it
}

// newRecordTracker gives each record its position in a new topic.
func newRecordTracker(t chaos.Traffic, records []Record) *recordTracker {
	b := &recordTracker{partitions: make([][]*recordState, t.Partitions), acksByType: map[int8]int{}}
	for i, r := range records {
		p := i % t.Partitions
		e := &recordState{Record: r, position: RecordPosition{
			Topic:     t.Topic,
			Partition: int32(p),
			Offset:    int64(i / t.Partitions),
		}}
		b.entries = append(b.entries, e)
		b.partitions[p] = append(b.partitions[p], e)
	}

	return b
}

// nonPoisonRecords returns the records that the consumer has to work on.
func (t *recordTracker) nonPoisonRecords() []*recordState {
	return filterRecords(t.entries, func(e *recordState) bool { return !e.Poison })
}

// recordsInRange returns the entries from first to last. Clients can claim any partition and offsets.
func (t *recordTracker) recordsInRange(partition int32, first, last int64) []*recordState {
	if partition < 0 || int(partition) >= len(t.partitions) {
		return nil
	}
	all := t.partitions[partition]
	first = max(first, 0)
	last = min(last, int64(len(all))-1)
	if first > last {
		return nil
	}
	return all[first : last+1]
}

func (t *recordTracker) currentTimings() timings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timings
}

func (t *recordTracker) recordFault(f chaos.Fault) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timings.recordFault(f.Rule, f.At)
}

func (t *timings) recordFault(name string, at time.Time) {
	if t.firstFaultAt.IsZero() {
		t.firstFaultAt = at
	}
	t.lastFaultAt = at
	t.lastFault = name
}

// restartStallTimer keeps the time so far from counting against the consumer, because the test itself has held it up.
func (t *recordTracker) restartStallTimer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := &t.timings; !c.lastProgressAt.IsZero() {
		c.lastProgressAt = time.Now()
		c.lastFaultAt = time.Now()
	}
}

// markSettled records the progress that a settled record means. The caller holds the tracker's mutex.
func (t *recordTracker) markSettled(e *recordState) {
	if e.settledAt.IsZero() {
		e.settledAt = time.Now()
	}
	if c := &t.timings; !c.lastProgressAt.IsZero() {
		c.maxStall = max(c.maxStall, time.Since(c.lastProgressAt))
		c.lastProgressAt = time.Now()
	}
}

// recordDelivery returns the number of records in the delivery.
func (t *recordTracker) recordDelivery(d *policy.Delivery) int {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.timings.lastProgressAt.IsZero() {
		t.timings.lastProgressAt = time.Now()
		t.timings.firstDeliveryAt = t.timings.lastProgressAt
	}

	records := 0
	for _, a := range d.Acquired {
		t.timings.lockDuration = max(t.timings.lockDuration, a.LockUntil.Sub(a.Acquired))
		for _, e := range t.recordsInRange(d.Partition, a.First, a.Last) {
			records++
			e.lastDelivery = time.Now()
			if e.deliveries == 0 {
				e.firstDelivery = e.lastDelivery
			}

			e.deliveries++
			if int(a.DeliveryCount) > e.deliveryCount {
				e.deliveryCount = int(a.DeliveryCount)
				e.finalAckType = 0
				e.confirmed = false
			}
			if e.Poison {
				t.timings.recordFault(poisonFault, time.Now())
			}
		}
	}

	t.maxDelivery = max(t.maxDelivery, records)
	return records
}

// maxRecordsPerDelivery returns the most records that the consumer has got from a partition at once.
func (t *recordTracker) maxRecordsPerDelivery() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.maxDelivery
}

// recordSentAcks records acknowledgements that the consumer has sent. It returns copies of the records that had none
// before.
func (t *recordTracker) recordSentAcks(p *policy.Partition) (first []recordState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range p.Ranges {
		for _, e := range t.recordsInRange(p.Index, r.First, r.Last) {
			if !e.ackSent && e.deliveries > 0 && r.Type != policy.Renew {
				e.ackSent = true
				first = append(first, *e)
			}
		}
	}
	return first
}

// countSettledBetween counts the records that were settled after from, and not after to. It also returns when the last
// one was.
func (t *recordTracker) countSettledBetween(from, to time.Time) (records int, last time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries {
		if e.settledAt.After(from) && !e.settledAt.After(to) {
			records++
			last = times.Later(last, e.settledAt)
		}
	}
	return records, last
}

// recordAckOutcome records the acknowledgements for one partition, and reports whether the broker has applied an
// Accept.
func (t *recordTracker) recordAckOutcome(
	o *policy.Outcome,
	d *policy.Decided,
	limit policy.DeliveryLimit,
) (accepted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	code, responded := o.Reply.Code(d.TopicID, d.Index)
	for _, p := range d.Pieces {
		entries := t.recordsInRange(d.Index, p.First, p.Last)
		t.acksByType[p.Asked] += len(entries)
		if code != 0 || p.Withheld || o.Decision.Close == policy.CloseBefore {
			continue
		}

		for _, e := range entries {
			switch {
			case e.confirmed:
			case p.Forwarded == policy.Accept || p.Forwarded == policy.Reject:
				e.finalAckType = p.Forwarded
				e.confirmed = responded
				if responded {
					accepted = accepted || e.finalAckType == policy.Accept
					t.markSettled(e)
				}
			case p.Forwarded == policy.Release && responded && e.hasReachedBrokerLimit(limit):
				e.finished = true
				t.markSettled(e)
			}
		}
	}

	return accepted
}

func (s *recordState) hasReachedBrokerLimit(limit policy.DeliveryLimit) bool {
	return s.deliveryCount >= limit.Count && limit.Source == policy.LimitFromBroker
}

// recordStartOffset records the group's start offset, and reports whether the partition is settled. The broker has
// archived each earlier record that nobody has accepted or rejected.
func (t *recordTracker) recordStartOffset(partition int32, startOffset int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.recordsInRange(partition, 0, startOffset-1) {
		if !e.finished && !e.confirmed {
			t.markSettled(e)
		}
		e.finished = true
	}
	return max(startOffset, 0) >= int64(len(t.partitions[partition]))
}

// isPartitionSettled reports whether a partition is settled: each record is known to be, or was delivered and the group
// has no lag.
func (t *recordTracker) isPartitionSettled(partition int32, noLag bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	mayBeUnsettled := func(e *recordState) bool { return !e.confirmed && !e.finished && (!noLag || e.deliveries == 0) }
	return !slices.ContainsFunc(t.partitions[partition], mayBeUnsettled)
}

// hasRecordNearDeliveryLimit reports whether another fault could help to use up the deliveries of a record.
func (t *recordTracker) hasRecordNearDeliveryLimit(limit int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.entries, func(e *recordState) bool {
		return e.isUnsettled() && e.deliveryCount >= max(policy.MinDeliveryLimit, limit-2)
	})
}
