package consumertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// briefWork is the time for a record below which the test cannot aim at a moment of the work.
const briefWork = 10 * time.Millisecond

// printDelay is the time that a careful consumer may take from the commit of its work to the printing of the key.
const printDelay = 25 * time.Millisecond

// pace estimates how long the consumer works on a record. trial.mu guards it.
type pace struct {
	keys             samples       // from one printed key to the next
	acknowledgements samples       // the time for an acknowledged batch, divided by its records
	longestHold      time.Duration // from a delivery to its acknowledgement
}

// samples keeps the latest measurements.
type samples []time.Duration

func (s *samples) add(d time.Duration) {
	const kept = 31
	*s = append(*s, max(d, 1))
	*s = (*s)[max(0, len(*s)-kept):]
}

// median ignores pauses and slow starts. It returns 0 without samples.
func (s samples) median() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(s))[(len(s)-1)/2]
}

// keysShowWork reports whether keys arrive one by one, with work between them.
func (p *pace) keysShowWork() bool { return p.keys.median() >= briefWork }

// keysComeInBursts reports whether the consumer works on a batch, and then prints all its keys.
func (p *pace) keysComeInBursts() bool {
	return len(p.keys) > 0 && p.acknowledgements.median() > max(briefWork/5, 10*p.keys.median())
}

// timePerRecord returns 0 until the consumer has done some work.
func (p *pace) timePerRecord() time.Duration {
	if p.keysShowWork() {
		return p.keys.median()
	}
	return max(p.keys.median(), p.acknowledgements.median())
}

func (t *trial) currentTimePerRecord() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.pace.keys.median(), t.pace.acknowledgements.median())
}

// adaptBrokerToPace adapts the embedded broker to the consumer.
func (t *trial) adaptBrokerToPace(ctx context.Context) error {
	if t.FixedLock {
		return nil
	}
	t.mu.Lock()
	hold := t.pace.longestHold
	t.mu.Unlock()
	if slices.ContainsFunc(t.Scenario.Rules, func(r chaos.Rule) bool { return r.Do.Hold > 0 || r.Do.NoAnswer > 0 }) {
		hold = 0 // such a fault keeps acknowledgements waiting, and a longer lock would only prolong that
	}
	return t.cluster.adaptLockAndBatchSize(ctx, t.currentTimePerRecord(), hold)
}

// samplePace takes a sample from a request with acknowledgements. The caller holds trial.mu.
func (m *member) samplePace(r *policy.Request) {
	t := m.trial
	p := m.current
	records := 0
	began := p.busySince
	for i := range r.Partitions {
		if r.Partitions[i].TopicID != t.cluster.topicID {
			continue
		}
		for _, e := range t.tracker.recordSentAcks(&r.Partitions[i]) {
			records++
			began = times.Later(began, e.firstDelivery)
			t.pace.longestHold = max(t.pace.longestHold, time.Since(times.Later(e.lastDelivery, p.resumedAt)))
		}
	}

	if records > 0 {
		t.pace.acknowledgements.add(time.Since(began) / time.Duration(records))
		p.busySince = time.Now()
	}
}

// timePerRecord returns the average time for the records that were settled until a moment, or 0 if none was.
func (t *recordTracker) timePerRecord(until time.Time) time.Duration {
	began := t.currentTimings().firstDeliveryAt
	records, last := t.countSettledBetween(began, until)
	if records == 0 {
		return 0
	}
	return last.Sub(began) / time.Duration(records)
}

// isTooSlowSinceFaults reports whether the consumer is so much slower than before the faults that waiting for the end
// is pointless.
func (t *trial) isTooSlowSinceFaults(c timings) bool {
	const deadlines, slowdown = 4, 10
	waited := time.Since(c.lastFaultAt)
	deadline := t.expectationsAdjustedForLock(c).Recovered + t.cluster.addedLockDuration()
	if waited < deadlines*deadline {
		return false
	}
	before := t.tracker.timePerRecord(c.firstFaultAt)
	records, _ := t.tracker.countSettledBetween(c.lastFaultAt, time.Now())
	return before > 0 && waited > deadline+slowdown*before*time.Duration(records)
}

// checkRecovery checks the time from the last fault until all records were settled. The time that the consumer needs
// for these records anyway does not count.
func (t *trial) checkRecovery(ctx context.Context) Check {
	c, within := t.timings, t.expectationsAdjustedForLock(t.timings).Recovered
	what := fmt.Sprintf("all records are settled within %s after the last fault", within)
	took := max(0, c.lastProgressAt.Sub(c.lastFaultAt))
	switch {
	case t.earlyEnd != 0 && t.earlyEnd != endedTooSlow:
		return newFailedCheck(what, t.earlyEndReason, t.causeOfEarlyEnd())
	case c.lastFaultAt.IsZero():
		return newCheck(NotChecked, what, "there was no fault")
	case took <= within && t.earlyEnd != endedTooSlow:
		return newCheck(Passed, what, "it took "+formatRoundedDuration(took))
	}

	records, _ := t.tracker.countSettledBetween(c.lastFaultAt, c.lastProgressAt)
	backlog := time.Duration(records) * t.tracker.timePerRecord(c.firstFaultAt)

	// a pace varies from run to run
	inTime := func() bool { return took <= within+t.cluster.addedLockDuration()+backlog*3/2 }
	if !inTime() {
		// The records before the first fault may have been too few, or easy ones.
		base := t.measureBaselineOnce(ctx)
		if base.problem != "" {
			return newCheck(NotChecked, what,
				fmt.Sprintf("it took %s, but the ordinary time for the backlog is unknown: %s",
					formatRoundedDuration(took), base.problem))
		}
		backlog = time.Duration(records) * base.perRecord
	}

	found := fmt.Sprintf("it took %s, besides %s for the ordinary work on %s",
		formatRoundedDuration(max(0, took-backlog)), formatRoundedDuration(min(took, backlog)),
		english.Count(records, "record"))
	switch {
	case !inTime():
		return newFailedCheck(what, found, causeOfSlowRecovery(records, took, backlog))
	case t.earlyEnd == endedTooSlow:
		return newCheck(NotChecked, what,
			t.earlyEndReason+", as it does without faults. Use fewer records, or a longer expect.recovered")
	}
	return newCheck(Passed, what, found)
}
