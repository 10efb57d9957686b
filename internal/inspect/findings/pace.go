package findings

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file has the statistics of slowness. They use logarithms, so that a few long jobs do not move the mean.

const (
	// minSlowdown is how many times slower "far slower" is. It must hold for a batch and for a record: larger batches
	// take longer at the same pace, and small ones have a worse pace if each batch has a fixed cost.
	minSlowdown = 4
	// noticeableHold is the time for a batch below which no difference counts.
	noticeableHold = float64(micros.Second / 10)
	// minSpread is the least standard deviation that is assumed, because a few batches can be alike by chance.
	minSpread = 0.3
)

// isFarSlower reports whether the difference matters, if it is no chance.
func isFarSlower(subject, peers *ledger.Sample) bool {
	if subject.Batches < 1 || peers.Batches < 1 {
		return false
	}
	hold := subject.TimePerBatch()
	ratio := min(subject.TimePerRecord()/peers.TimePerRecord(), hold/peers.TimePerBatch())
	return ratio >= minSlowdown && hold >= noticeableHold
}

// paceDifferenceEvidence returns the logarithm of the likelihood ratio for "the means differ", as in Welch's test.
func paceDifferenceEvidence(subject, peers *ledger.Sample) (logRatio float64) {
	ofPeers := max(peers.Variance(), minSpread*minSpread)
	ofOwn := max(subject.Variance(), ofPeers) // a few batches say little about their own spread
	difference := subject.MeanLog() - peers.MeanLog()
	return difference * difference / (ofOwn/float64(subject.Batches) + ofPeers/float64(peers.Batches)) / 2
}

// excessSlowness returns by how much some batches are slower than is tolerable beside a usual mean logarithm.
func excessSlowness(s *ledger.Sample, usualMeanLogTime float64) float64 {
	const tolerable = 2.5
	return s.Pace.PerRecord - float64(s.Batches)*(usualMeanLogTime+math.Log(tolerable))
}

// isSignificantlySlower reports whether a slow period is no chance. One that is over must be longer, because any log
// has streaks.
func isSignificantlySlower(subject, peers *ledger.Sample, isOngoing bool, comparisonCount int) bool {
	const batchesIfOver = 6
	enough := subject.Batches >= batchesIfOver || (isOngoing && subject.Batches >= minFaultyBatches)
	return enough && peers.Batches >= minFaultyBatches && isFarSlower(subject, peers) &&
		paceDifferenceEvidence(subject, peers) >= evidenceThreshold(comparisonCount)
}

// findPaceDeviations returns the episodes in which a suspect is far slower than its peers.
func findPaceDeviations(strata []intervalSamples, suspectCount int) (all []peerComparison) {
	for _, e := range findFaultEpisodes(strata, ledger.Slowness, func(s *intervalSamples) float64 {
		return excessSlowness(&s.subject, s.peers.MeanLog())
	}) {
		c := peerComparison{Span: e.Span}
		c.subject, c.peers = sumIntervalSamples(strata[e.first:e.end])
		if isSignificantlySlower(&c.subject, &c.peers, e.Ongoing, suspectCount*effectiveComparisonCount(strata)) {
			all = append(all, c)
		}
	}
	return all
}

// isSlownessHarmful reports whether longer holds in some series cost something, or are beyond what waiting explains. An
// acknowledgement can wait for a fetch, so hold time is not work time.
func isSlownessHarmful(v *ledger.View, slow []*ledger.Series, subject, usual *ledger.Sample, during ledger.Span) bool {
	wait := maxClientAckDelay(v, slow[0].Topic)
	for _, s := range slow {
		p := v.Brokers.Partition(s.Member.Group, s.Topic.ID, s.Partition.Index)
		backlog := p.HasLag() && p.Log.Arrived != nil && *p.Lag-p.Log.Arrived[ledger.Age30s] >= minSampleRecords
		// the backlog is the limit's, and outlasts it
		if wasMemberThrottled(v, s.Member,
			during.With(ledger.Span{From: during.From.Add(-ledger.MinTroubleDuration)})) {
			backlog = false
		}
		if wasMemberThrottled(v, s.Member, during) { // acknowledgements wait for empty fetches
			wait = franzGoAckDelay
		}

		// A member that only waits takes all that has arrived meanwhile, and so leaves no backlog.
		leavesBacklog := backlog && during.Ongoing && s.During(during).Batches > 0
		if leavesBacklog || subject.TimePerBatch() > float64(cmp.Or(s.Topic.Lock, ledger.DefaultLock)) {
			return true
		}
		if s.During(during).Late >= minSampleRecords {
			return true
		}
	}

	return subject.TimePerBatch() > 2*usual.TimePerBatch()+wait
}

// wasMemberThrottled reports whether a limit has kept records from a member in some time.
func wasMemberThrottled(v *ledger.View, m *ledger.Member, during ledger.Span) bool {
	return slices.ContainsFunc(v.LimitsOn(m, during), (*limitlog.Limit).Withholds)
}

// franzGoAckDelay is the longest that an acknowledgement waits in any client, because franz-go's fetches wait longest.
const franzGoAckDelay = 5.1 * float64(micros.Second)

// maxClientAckDelay returns how long an acknowledgement may wait in its client. franz-go keeps it during a fetch from
// another broker, and during the next fetch from the same broker, which waits only if the queue is empty.
func maxClientAckDelay(v *ledger.View, t *ledger.Topic) float64 {
	delay := 1.1 * float64(micros.Second)
	for _, s := range v.Series[t] {
		switch {
		case !strings.HasPrefix(s.Member.Software, "kgo"):
		case len(s.Member.Routes) > 1:
			return franzGoAckDelay
		default:
			delay = max(delay, min(float64(v.LongestEmptyFetch(t.Group.Name)), franzGoAckDelay))
		}
	}
	return delay
}
