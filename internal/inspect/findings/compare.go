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

// stratum is an interval on one topic in which both the suspect and its peers have worked.
type stratum struct {
	start, end micros.Time
	own, peers ledger.Sample
}

// strataOf returns the strata of a suspect, oldest first. everybody includes the suspect. What the peers did more than a
// lock before its first delivery or after its last is left out: a pod that it has replaced is no peer.
func strataOf(own, everybody []stratum, t *ledger.Topic) (all []stratum) {
	reach := max(t.Lock, t.Width)
	first := own[0].start.Add(-reach)
	last := own[len(own)-1].start.Add(reach)
	var open stratum
	for i := range everybody {
		s := &everybody[i]
		if s.start < first || s.start > last {
			continue
		}
		open.peers.Add(&s.own)
		if len(own) > 0 && own[0].start == s.start {
			open.start = ledger.Earliest(open.start, s.start)
			open.end = s.end
			open.own.Add(&own[0].own)
			open.peers.Remove(&own[0].own)
			own = own[1:]
		}
		if open.own.Records > 0 && open.peers.Records > 0 {
			all = append(all, open)
			open = stratum{}
		}
	}
	// What only the suspect did at the end has nothing to be compared with.
	if len(all) > 0 && open.own.Records == 0 {
		all[len(all)-1].peers.Add(&open.peers)
	}
	return all
}

// comparison is the result for some strata.
type comparison struct {
	ledger.Span
	own, peers ledger.Sample
	// peerRate is the share of faults that the peers would have had on the suspect's mix of times.
	peerRate float64
	// The evidence is the logarithm of the likelihood ratio for "the suspect differs". Counting records shows more if they
	// fail one by one. Counting batches shows more if the suspect's are much larger than those of its peers, as they are
	// when records pile up while it hangs.
	byRecords, byBatches float64
}

// contrast adds up how many faults the suspect has, and how many it would have if all were alike.
type contrast struct{ observed, expected, total float64 }

func (c *contrast) add(ownFaults, ownSize, peerFaults, peerSize float64) {
	if ownSize+peerSize > 0 {
		c.observed += ownFaults
		c.expected += (ownFaults + peerFaults) * ownSize / (ownSize + peerSize)
		c.total += ownFaults + peerFaults
	}
}

func (c *contrast) evidence() float64 {
	if c.observed <= c.expected || c.expected <= 0 {
		return 0
	}
	evidence := c.observed * math.Log(c.observed/c.expected)
	if rest := c.total - c.observed; rest > 1e-9 {
		evidence += rest * math.Log(rest/(c.total-c.expected))
	}
	return evidence
}

// compare weighs the strata as Mantel and Haenszel do.
func compare(strata []stratum) (c comparison) {
	var records, batches contrast
	var weights, ownRate, peerRate float64
	for i := range strata {
		own := &strata[i].own
		peers := &strata[i].peers
		c.own.Add(own)
		c.peers.Add(peers)
		records.add(float64(own.Faulty), float64(own.Records), float64(peers.Faulty), float64(peers.Records))
		// A batch counts with its share of faulty records. One large batch must not stand for several.
		ownBatches := float64(own.AllBatches)
		peerBatches := float64(peers.AllBatches)
		batches.add(min(own.Rate()*ownBatches, float64(own.Batches)), ownBatches, peers.Rate()*peerBatches, peerBatches)
		weight := float64(own.Records) * float64(peers.Records) / float64(own.Records+peers.Records)
		weights += weight
		ownRate += weight * own.Rate()
		peerRate += weight * peers.Rate()
	}
	if ownRate <= peerRate {
		c.peerRate = c.own.Rate()
		return c
	}
	// The suspect's plain rate may be above its weighted one. The peers' rate keeps its proportion to it.
	c.peerRate = max(peerRate/weights, c.own.Rate()*peerRate/ownRate)
	c.byRecords = records.evidence() / clusterSize(&c.own, &c.peers)
	c.byBatches = batches.evidence()
	return c
}

// clusterSize returns how many faulty records count as one observation: 1 if records fail one by one, and the size of a
// batch if batches fail as a whole. Few batches cannot show which it is, so the estimate begins at the latter.
func clusterSize(own, peers *ledger.Sample) float64 {
	const priorBatches = 1
	whole := max((own.FaultySquared+peers.FaultySquared)/float64(own.Faulty+peers.Faulty), 1)
	observed := min(max(own.Dispersion(whole), peers.Dispersion(whole), 1), whole)
	batches := float64(max(own.Batches+peers.Batches, 0))
	return (batches*observed + priorBatches*whole) / (batches + priorBatches)
}

// farMore reports whether the difference matters, if it is no chance.
func farMore(own, peers float64) bool {
	return own-peers >= minExcess && own*(1-peers) >= minOddsRatio*peers*(1-own)
}

// stands reports whether the suspect is an outlier. With more comparisons, chance has more opportunities.
func (c *comparison) stands(tries int) bool {
	return farMore(c.own.Rate(), c.peerRate) && c.own.Batches >= minFaultyBatches && max(c.byRecords, c.byBatches) >= enoughEvidence(tries)
}

func enoughEvidence(tries int) float64 { return minEvidence + math.Log(float64(tries)) }

func sumStrata(strata []stratum) (own, peers ledger.Sample) {
	for i := range strata {
		own.Add(&strata[i].own)
		peers.Add(&strata[i].peers)
	}
	return own, peers
}

// judge returns the episodes in which a suspect differs from its peers. A short difference that is over is what a run of
// bad records looks like, and does not count.
func judge(strata []stratum, suspects int) (all []comparison) {
	whole := compare(strata)
	tries := suspects * periodTries(strata)
	excess := func(s *stratum) float64 { return above(min(s.peers.Rate()+minExcess, 1))(s) }
	var rest []stratum
	next := 0
	for _, e := range episodes(strata, ledger.Rejecting, excess) {
		endedLately := len(strata)-e.end < len(strata)/4 && !e.isContradictedBy(strata)
		whole.Span = ledger.Span{From: strata[0].start, To: e.To, Ongoing: e.Ongoing || endedLately}
		c := compare(strata[e.first:e.end])
		c.Span = e.Span
		sinceThen := c
		if e.Ongoing {
			sinceThen = compare(strata[e.first:])
		}
		large := sinceThen.own.Rate()-sinceThen.peerRate >= minRecentExcess && (e.Ongoing || e.To.Sub(e.From) >= ledger.MinTroubleDuration)
		if c.stands(tries) && (large && sinceThen.stands(tries) || farMore(whole.own.Rate(), whole.peerRate)) {
			all = append(all, c)
			rest = append(rest, strata[next:e.first]...)
			next = e.end
		}
	}
	// Chance alone makes episodes of a steady difference. They count only if the other time is clearly better.
	other := compare(append(rest, strata[next:]...))
	if whole.stands(suspects) && farMore(other.own.Rate(), other.peerRate) {
		return []comparison{whole}
	}
	return all
}
