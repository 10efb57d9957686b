package host

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// This file decides how long events wait for their batch. A batch wakes several threads of two processes, which costs
// far more than its events do. So under steady traffic, the events on which no plugin has to act wait for others.

const (
	// batchLinger is the wait of all other events.
	batchLinger = 2 * time.Millisecond
	// steadyInterval is the time between two batches of routine events.
	steadyInterval = 100 * time.Millisecond
	// Traffic is steady after steadyBatches in a row, each of which has begun within steadyInterval of the one before.
	steadyBatches = 4
	// maxRoutinePartitions bounds the work of isRoutineOutcome, which runs on an event loop.
	maxRoutinePartitions = 256
)

// signal is a channel with room for one token.
type signal chan struct{}

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// clear reports whether the signal was raised.
func (s signal) clear() bool {
	select {
	case <-s:
		return true
	default:
		return false
	}
}

// noteEnqueued wakes a sender that lingers, if an event may not wait or has filled a batch.
func (q *outcomeQueue) noteEnqueued(isRoutine bool) {
	if !isRoutine {
		q.urgent.raise()
	}
	if len(q.queue) >= maxBatch || q.bytes.Load()+q.leases.bytes.Load() >= maxBatchBytes {
		q.filled.raise()
	}
}

// linger waits until the batch that has just begun is due. Single routine events do not wake it.
func (s *outcomeStream) linger() {
	untilNextBatch := steadyInterval - time.Since(s.lastBatchAt)
	if untilNextBatch <= 0 {
		s.batchesInRow = 0
	}

	wait, urgent := batchLinger, signal(nil)
	if s.batchesInRow >= steadyBatches && !s.urgent.clear() {
		wait, urgent = max(untilNextBatch, batchLinger), s.urgent
	}

	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-urgent:
	case <-s.filled:
	case <-s.closing:
	case <-s.ended:
	}

	// The caller takes all queued events next, so the signals for them are spent.
	s.urgent.clear()
	s.filled.clear()
	s.batchesInRow++
	s.lastBatchAt = time.Now()
}

func (e *leaseEvent) isRoutine() bool {
	isRedelivery := func(a policy.Acquisition) bool { return a.DeliveryCount != 1 }
	return !e.isLapse && !e.precedesDecision && !slices.ContainsFunc(e.Acquired, isRedelivery)
}

// isRoutineOutcome reports whether an outcome has only confirmed, unchanged Accepts of first deliveries within their
// lock.
func isRoutineOutcome(o *policy.Outcome) bool {
	r := &o.Request
	isPlainRequest := o.Kind == policy.Acknowledgement && r.Decode == codec.Exact &&
		r.Carrier != policy.TxnShareAcknowledge && !r.ClosesSession()
	isAnswered := o.Reply.State == policy.Answered && o.Reply.ErrorCode == 0 && o.Note == ""
	isSmall := max(len(r.Held), len(o.Reply.Partitions)) <= maxRoutinePartitions
	if !isPlainRequest || !isAnswered || !isSmall || hasEffect(o.Decision) {
		return false
	}

	acknowledged := 0
	for topic := range r.Topics.All() {
		for partition := range topic.Partitions.All() {
			if partition.Batches.Len() == 0 {
				continue
			}
			acknowledged++
			if acknowledged > len(r.Held) || !isRoutinePartition(o, topic.TopicID, &partition) {
				return false
			}
		}
	}
	return true
}

// hasEffect reports whether policies have done anything about a request. d may be nil.
func hasEffect(d *policy.Decision) bool {
	if d == nil {
		return false
	}
	hasNotes := len(d.DeadLetters)+len(d.DryRuns) > 0
	return hasNotes || d.Gone || d.Edited() || d.Answers() || d.Disturbs()
}

func isRoutinePartition(o *policy.Outcome, topic codec.UUID, partition *codec.AckPartition) bool {
	i := slices.IndexFunc(o.Request.Held, func(held policy.Held) bool {
		return held.Partition == partition.PartitionIndex && held.TopicID == topic
	})
	code, hasResult := o.Reply.Code(topic, partition.PartitionIndex)
	if i < 0 || !hasResult || code != 0 {
		return false
	}

	deliveries := o.Request.Held[i].Acquired
	for batch := range partition.Batches.All() {
		isOtherType := func(ackType byte) bool { return int8(ackType) != policy.Accept }
		if slices.ContainsFunc(batch.Types, isOtherType) {
			return false
		}

		// Brokers accept only ascending batches, so one pass over the deliveries serves all.
		for next := batch.FirstOffset; ; next = deliveries[0].Last + 1 {
			for len(deliveries) > 0 && deliveries[0].Last < next {
				deliveries = deliveries[1:]
			}
			if len(deliveries) == 0 || deliveries[0].First > next || !isFirstAndLocked(deliveries[0], o.Request.Received) {
				return false
			}
			if deliveries[0].Last >= batch.LastOffset {
				break
			}
		}
	}
	return true
}

func isFirstAndLocked(delivery policy.Acquisition, at time.Time) bool {
	return delivery.DeliveryCount == 1 && delivery.Forwarded == 0 && at.Before(delivery.LockUntil)
}
