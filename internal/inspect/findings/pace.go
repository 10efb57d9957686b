package findings

import (
	"math"
	"time"
)

// This file has the statistics of slowness. They use logarithms, so that a few long jobs do not move the mean.

const (
	// minSlowdown is how many times slower "far slower" is. It must hold for a batch and for a record: larger batches
	// take longer at the same pace, and small ones have a worse pace if each batch has a fixed cost.
	minSlowdown = 4
	// Below noticeableHold, clients differ by when they send their acknowledgements. So a difference must be
	// drasticSlowdown there, and below a tenth of it none counts.
	noticeableHold  = float64(time.Second / time.Microsecond)
	drasticSlowdown = 15
	// minSpread is the least standard deviation that is assumed, because a few batches can be alike by chance.
	minSpread = 0.3
)

// pace has sums over batches of the logarithms of their times, in microseconds.
type pace struct {
	perBatch, perRecord, perRecordSquared float64
}

func (p *pace) add(o *pace, sign float64) {
	p.perBatch += sign * o.perBatch
	p.perRecord += sign * o.perRecord
	p.perRecordSquared += sign * o.perRecordSquared
}

// countPace counts records that a member has worked on and accepted. Failures do not count, because they often are
// immediate, or a time-out.
func (a *Analyzer) countPace(b *batch, d *part, at int64) {
	if b.paced == nil {
		b.paced = d.partition
	}
	a.count(b.member, &part{partition: b.paced}, b.acquired, func(c *cell) {
		s := &c.samples[slowness]
		if b.accepted == 0 {
			s.batches++
			s.allBatches++
			s.first = earliest(s.first, b.acquired)
		}
		s.pace.add(&b.pace, -1)
		s.records += d.size()
		b.accepted += d.size()
		took := float64(max(at-b.acquired, 1))
		perRecord := math.Log(took / float64(b.accepted))
		b.pace = pace{math.Log(took), perRecord, perRecord * perRecord}
		s.pace.add(&b.pace, 1)
		b.member.seriesOf(b.paced).noteExample(slowness, example{d.partition, d.first, b.acquired})
	})
}

func (s *sample) meanLog() float64 { return s.pace.perRecord / float64(max(s.batches, 1)) }

// timePerRecord and timePerBatch return geometric means, in microseconds.
func (s *sample) timePerRecord() float64 { return math.Exp(s.meanLog()) }
func (s *sample) timePerBatch() float64 {
	return math.Exp(s.pace.perBatch / float64(max(s.batches, 1)))
}

// farSlower reports whether the difference matters, if it is no chance.
func farSlower(own, peers *sample) bool {
	if own.batches < 1 || peers.batches < 1 {
		return false
	}
	hold := own.timePerBatch()
	ratio := min(own.timePerRecord()/peers.timePerRecord(), hold/peers.timePerBatch())
	return ratio >= minSlowdown && hold >= noticeableHold || ratio >= drasticSlowdown && hold >= noticeableHold/10
}

// slowEvidence returns the logarithm of the likelihood ratio for "the means differ", as in Welch's test.
func slowEvidence(own, peers *sample) float64 {
	ofPeers := max(peers.variance(), minSpread*minSpread)
	ofOwn := max(own.variance(), ofPeers) // a few batches say little about their own spread
	difference := own.meanLog() - peers.meanLog()
	return difference * difference / (ofOwn/float64(own.batches) + ofPeers/float64(peers.batches)) / 2
}

func (s *sample) variance() float64 {
	n := float64(s.batches)
	return (s.pace.perRecordSquared - n*s.meanLog()*s.meanLog()) / max(n-1, 1)
}

// slowExcess returns by how much some batches are slower than is tolerable beside a usual mean logarithm.
func slowExcess(s *sample, usual float64) float64 {
	const tolerable = 2.5
	return s.pace.perRecord - float64(s.batches)*(usual+math.Log(tolerable))
}

// slowStands reports whether a slow period is no chance. One that is over must be longer, because any log has streaks.
func slowStands(own, peers *sample, goesOn bool, tries int) bool {
	const batchesIfOver = 6
	enough := own.batches >= batchesIfOver || goesOn && own.batches >= minFaultyBatches
	return enough && peers.batches >= minFaultyBatches && farSlower(own, peers) && slowEvidence(own, peers) >= enoughEvidence(tries)
}

// judgePace is judge for slowness.
func judgePace(strata []stratum, suspects int) (c comparison, isOutlier bool) {
	p := worstPeriod(strata, func(s *stratum) float64 { return slowExcess(&s.own, s.peers.meanLog()) })
	c.own, c.peers = sumStrata(strata[p.from:p.to])
	return c, slowStands(&c.own, &c.peers, p.goesOn, suspects*periodTries(strata))
}
