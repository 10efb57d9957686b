package findings

import (
	"math"
	"math/bits"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file decides when trouble begins and ends.

// spanOfEvents returns the span of single events in a topic. They have ended once the next one is long overdue.
func spanOfEvents(v *ledger.View, t *ledger.Topic, first, last micros.Time, events int64) ledger.Span {
	overdue := min((5 * last.Sub(first)).Per(max(events-1, 1)), maxGapWithinEpisode)
	return ledger.Span{
		From:    first,
		To:      last.Add(1),
		Ongoing: v.LogCompleteUntil(t).Sub(last) < max(overdue, 2*t.Lock, micros.Minute),
	}
}

// maxGapWithinEpisode is the longest time between two events of the same trouble.
const maxGapWithinEpisode = 5 * micros.Minute

// episode is a run of strata in which a fault goes beyond the tolerable.
type episode struct {
	ledger.Span
	first, end int // indexes of the strata
	subject    ledger.Sample
}

// findFaultEpisodes returns all episodes, oldest first. It is Page's cumulative sum of excess: an episode runs to the
// peak of the sum. It has ended if the sum is back at zero, or if the time since the peak is better beyond chance.
func findFaultEpisodes(
	strata []intervalSamples,
	fault ledger.Fault,
	excess func(*intervalSamples) float64,
) (all []episode) {
	for next := 0; next < len(strata); {
		e := episode{Span: ledger.Span{From: strata[next].start, Ongoing: true}, first: next}
		var sum, peak float64
		var since ledger.Sample
		for i := next; i < len(strata) && e.Ongoing; i++ {
			sum += excess(&strata[i])
			since.Add(&strata[i].subject)
			if sum > peak {
				peak = sum
				e.end = i + 1
				e.To = strata[i].end
				e.subject.Add(&since)
				since = ledger.Sample{}
			}

			recovered := strata[i].end.Sub(e.To) >= ledger.MinTroubleDuration &&
				sampleDifferenceEvidence(fault, &e.subject, &since) >= minEvidence
			e.Ongoing = sum > 0 && !recovered
		}

		if e.Ongoing && fault != ledger.Slowness && e.hasRecoveredInLatest(strata) {
			e.Ongoing = false
		}
		if peak > 0 {
			all = append(all, e)
		}
		if e.Ongoing {
			break
		}
		next = max(e.end, next+1)
	}

	return all
}

// recoveryFactor is by how much a fault must have become rarer to count as gone.
const recoveryFactor = 10

// hasRecoveredInLatest reports whether the latest minute of work came after the episode, and hardly has its fault. The
// sum of a long episode falls only slowly, and a few large batches are too few trials to prove a recovery.
func (e *episode) hasRecoveredInLatest(strata []intervalSamples) bool {
	recentFrom := strata[len(strata)-1].end.Add(-micros.Minute)
	var recent ledger.Sample
	for i := len(strata) - 1; i >= e.end && strata[i].end > recentFrom; i-- {
		recent.Add(&strata[i].subject)
	}

	expectedFaults := e.subject.Rate() * float64(recent.Records)
	return e.To <= recentFrom && expectedFaults >= minSampleRecords &&
		recoveryFactor*float64(recent.Faulty) < expectedFaults
}

// hasRecoveredBeforeLull is hasRecoveredInLatest for a queue that has run dry. It takes Accepts, because a group that
// gets no records, or fails in another way, has not recovered.
func (d *degradation) hasRecoveredBeforeLull(v *ledger.View, work *ledger.Work) bool {
	const minExpectedFaults = 3 // an episode that goes on has fewer only once in twenty times
	now := v.LogCompleteUntil(work.Topic)
	since := work.SumStartingIn(d.To, now)
	expectedFaults := d.subject.Rate() * float64(since.Accepted)
	return now.Sub(d.To) >= max(micros.Minute, 2*work.Topic.Lock) && expectedFaults >= minExpectedFaults &&
		recoveryFactor*float64(since.SampleOf(d.fault).Faulty) < expectedFaults
}

// sampleDifferenceEvidence returns the logarithm of the likelihood ratio for "the samples differ". Each batch is one
// trial.
func sampleDifferenceEvidence(fault ledger.Fault, a, b *ledger.Sample) (logRatio float64) {
	switch {
	case a.AllBatches == 0 || b.AllBatches == 0:
		return 0
	case fault == ledger.Slowness:
		return paceDifferenceEvidence(a, b)
	}
	return rateDifferenceEvidence(a.Rate(), a.Trials(), b.Rate(), b.Trials())
}

// rateDifferenceEvidence is evidence for two rates, each of so many independent trials.
func rateDifferenceEvidence(p float64, pTrials int64, q float64, qTrials int64) (logRatio float64) {
	entropy := func(p float64) float64 {
		if p <= 0 || p >= 1 {
			return 0
		}
		return -p*math.Log(p) - (1-p)*math.Log(1-p)
	}
	n := float64(pTrials)
	m := float64(qTrials)
	return (n+m)*entropy((n*p+m*q)/max(n+m, 1)) - n*entropy(p) - m*entropy(q)
}

// newExcessFaultCounter returns a function that counts a stratum's faulty records beyond a tolerated share.
func newExcessFaultCounter(toleratedShare float64) func(*intervalSamples) float64 {
	return func(s *intervalSamples) float64 {
		return float64(s.subject.Faulty) - toleratedShare*float64(s.subject.Records)
	}
}

// effectiveComparisonCount returns how many independent comparisons the choice of a period counts for. Overlapping
// periods are nearly the same comparison, so their number counts by its logarithm.
func effectiveComparisonCount(strata []intervalSamples) int { return 1 + bits.Len(uint(len(strata))) }

func splitWorkIntoIntervals(work *ledger.Work, fault ledger.Fault) (all []intervalSamples) {
	if total := ledger.SumCells(work.Cells); fault != ledger.Slowness && total.SampleOf(fault).Faulty == 0 {
		return nil
	}
	for i := range work.Cells {
		c := &work.Cells[i]
		if s := c.SampleOf(fault); s.Records > 0 || s.AllBatches > 0 {
			all = append(all, intervalSamples{start: c.Start, end: c.Start.Add(work.Width), subject: s})
		}
	}
	return all
}
