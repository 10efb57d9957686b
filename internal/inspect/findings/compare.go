package findings

import (
	"math"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file has the statistics of outliers. A suspect is compared with its peers on the same topic at the same time,
// because bad input and an outage downstream come and go, and hit whoever works then.

const (
	// minOddsRatio and minExcess say what "far more" is: 20 % against 5 % is, and 4 % against none is not.
	minOddsRatio = 3.5
	minExcess    = 0.05
	// minRecentExcess is for a difference that has only just begun. Picking the worst period exaggerates a small one.
	minRecentExcess = 0.15
	// minFaultyBatches keeps one or two bad batches from making an outlier, however large they are.
	minFaultyBatches = 3
	// minEvidence is the logarithm of the likelihood ratio from which a difference is not taken for chance. Chance gets
	// there in about one of 10,000 comparisons.
	minEvidence = 7
)

// intervalSamples is a stratum: an interval on one topic in which both the suspect and its peers have worked.
type intervalSamples struct {
	start, end     micros.Time
	subject, peers ledger.Sample
}

// pairSuspectWithPeers returns the strata of a suspect, oldest first. everybody includes the suspect. What the peers
// did more than a lock before its first delivery or after its last is left out: a pod that it has replaced is no peer.
func pairSuspectWithPeers(suspectIntervals, everybody []intervalSamples, t *ledger.Topic) (all []intervalSamples) {
	reach := max(t.Lock, t.Width)
	first := suspectIntervals[0].start.Add(-reach)
	last := suspectIntervals[len(suspectIntervals)-1].start.Add(reach)
	var open intervalSamples
	for i := range everybody {
		s := &everybody[i]
		if s.start < first || s.start > last {
			continue
		}

		open.peers.Add(&s.subject)
		if len(suspectIntervals) > 0 && suspectIntervals[0].start == s.start {
			open.start = ledger.Earliest(open.start, s.start)
			open.end = s.end
			open.subject.Add(&suspectIntervals[0].subject)
			open.peers.Remove(&suspectIntervals[0].subject)
			suspectIntervals = suspectIntervals[1:]
		}

		if open.subject.Records > 0 && open.peers.Records > 0 {
			all = append(all, open)
			open = intervalSamples{}
		}
	}

	// What only the suspect did at the end has nothing to be compared with.
	if len(all) > 0 && open.subject.Records == 0 {
		all[len(all)-1].peers.Add(&open.peers)
	}
	return all
}

// peerComparison is the result for some strata.
type peerComparison struct {
	ledger.Span
	subject, peers ledger.Sample
	// peerRate is the share of faults that the peers would have had on the suspect's mix of times.
	peerRate float64
	// The evidence is the logarithm of the likelihood ratio for "the suspect differs". Counting records shows more if
	// they fail one by one. Counting batches shows more if the suspect's are much larger than the batches of its peers,
	// as they are when records pile up while it hangs.
	byRecords, byBatches float64
}

// observedVsExpectedFaults adds up how many faults the suspect has, and how many it would have if all were alike.
type observedVsExpectedFaults struct{ observed, expected, total float64 }

func (f *observedVsExpectedFaults) addInterval(ownFaults, ownSize, peerFaults, peerSize float64) {
	if ownSize+peerSize > 0 {
		f.observed += ownFaults
		f.expected += (ownFaults + peerFaults) * ownSize / (ownSize + peerSize)
		f.total += ownFaults + peerFaults
	}
}

func (f *observedVsExpectedFaults) logLikelihoodRatio() float64 {
	if f.observed <= f.expected || f.expected <= 0 {
		return 0
	}
	evidence := f.observed * math.Log(f.observed/f.expected)
	if rest := f.total - f.observed; rest > 1e-9 {
		evidence += rest * math.Log(rest/(f.total-f.expected))
	}
	return evidence
}

// compareWithPeers weighs the strata as Mantel and Haenszel do.
func compareWithPeers(strata []intervalSamples) (c peerComparison) {
	var records, batches observedVsExpectedFaults
	var weights, ownRate, peerRate float64
	for i := range strata {
		subject := &strata[i].subject
		peers := &strata[i].peers
		c.subject.Add(subject)
		c.peers.Add(peers)
		records.addInterval(float64(subject.Faulty), float64(subject.Records), float64(peers.Faulty),
			float64(peers.Records))

		// A batch counts with its share of faulty records. One large batch must not stand for several.
		ownBatches := float64(subject.AllBatches)
		peerBatches := float64(peers.AllBatches)
		batches.addInterval(min(subject.Rate()*ownBatches, float64(subject.Batches)), ownBatches,
			peers.Rate()*peerBatches, peerBatches)
		weight := float64(subject.Records) * float64(peers.Records) / float64(subject.Records+peers.Records)
		weights += weight
		ownRate += weight * subject.Rate()
		peerRate += weight * peers.Rate()
	}

	if ownRate <= peerRate {
		c.peerRate = c.subject.Rate()
		return c
	}

	// The suspect's plain rate may be above its weighted one. The peers' rate keeps its proportion to it.
	c.peerRate = max(peerRate/weights, c.subject.Rate()*peerRate/ownRate)
	c.byRecords = records.logLikelihoodRatio() / estimateFaultClusterSize(&c.subject, &c.peers)
	c.byBatches = batches.logLikelihoodRatio()
	return c
}

// estimateFaultClusterSize returns how many faulty records count as one observation: 1 if records fail one by one, and
// the size of a batch if batches fail as a whole. Few batches cannot show which it is, so the estimate begins at the
// latter.
func estimateFaultClusterSize(subject, peers *ledger.Sample) float64 {
	const priorBatches = 1
	whole := max((subject.FaultySquared+peers.FaultySquared)/float64(subject.Faulty+peers.Faulty), 1)
	observed := min(max(subject.Dispersion(whole), peers.Dispersion(whole), 1), whole)
	batches := float64(max(subject.Batches+peers.Batches, 0))
	return (batches*observed + priorBatches*whole) / (batches + priorBatches)
}

// isFarHigherRate reports whether the difference matters, if it is no chance.
func isFarHigherRate(rate, peerRate float64) bool {
	return rate-peerRate >= minExcess && rate*(1-peerRate) >= minOddsRatio*peerRate*(1-rate)
}

// isSignificant reports whether the suspect is an outlier. With more comparisons, chance has more opportunities.
func (c *peerComparison) isSignificant(comparisonCount int) bool {
	return isFarHigherRate(c.subject.Rate(), c.peerRate) && c.subject.Batches >= minFaultyBatches &&
		max(c.byRecords, c.byBatches) >= evidenceThreshold(comparisonCount)
}

func evidenceThreshold(comparisonCount int) float64 {
	return minEvidence + math.Log(float64(comparisonCount))
}

func sumIntervalSamples(strata []intervalSamples) (subject, peers ledger.Sample) {
	for i := range strata {
		subject.Add(&strata[i].subject)
		peers.Add(&strata[i].peers)
	}
	return subject, peers
}

// findFaultRateDeviations returns the episodes in which a suspect differs from its peers. A short difference that is
// over is what a run of bad records looks like, and does not count.
func findFaultRateDeviations(strata []intervalSamples, suspectCount int) (all []peerComparison) {
	whole := compareWithPeers(strata)
	comparisonCount := suspectCount * effectiveComparisonCount(strata)
	excess := func(s *intervalSamples) float64 { return newExcessFaultCounter(min(s.peers.Rate()+minExcess, 1))(s) }
	var rest []intervalSamples
	next := 0

	for _, e := range findFaultEpisodes(strata, ledger.Rejecting, excess) {
		endedLately := len(strata)-e.end < len(strata)/4 && !e.hasRecoveredInLatest(strata)
		whole.Span = ledger.Span{From: strata[0].start, To: e.To, Ongoing: e.Ongoing || endedLately}
		c := compareWithPeers(strata[e.first:e.end])
		c.Span = e.Span

		sinceThen := c
		if e.Ongoing {
			sinceThen = compareWithPeers(strata[e.first:])
		}

		large := sinceThen.subject.Rate()-sinceThen.peerRate >= minRecentExcess &&
			(e.Ongoing || e.To.Sub(e.From) >= ledger.MinTroubleDuration)
		if c.isSignificant(comparisonCount) &&
			((large && sinceThen.isSignificant(comparisonCount)) ||
				isFarHigherRate(whole.subject.Rate(), whole.peerRate)) {
			all = append(all, c)
			rest = append(rest, strata[next:e.first]...)
			next = e.end
		}
	}

	// Chance alone makes episodes of a steady difference. They count only if the other time is clearly better.
	other := compareWithPeers(append(rest, strata[next:]...))
	if whole.isSignificant(suspectCount) && isFarHigherRate(other.subject.Rate(), other.peerRate) {
		return []peerComparison{whole}
	}
	return all
}
