package findings

import (
	"cmp"
	"math"
	"slices"
)

// This file has the statistics of slowness. They use logarithms, so that a few long jobs do not move the mean.

const (
	// minSlowdown is how many times slower "far slower" is. It must hold for a batch and for a record: larger batches
	// take longer at the same pace, and small ones have a worse pace if each batch has a fixed cost.
	minSlowdown = 4
	// noticeableHold is the time for a batch below which no difference counts.
	noticeableHold = float64(second / 10)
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
// immediate, or a time-out. Nor does a long job count again after its lock has expired.
func (a *Analyzer) countPace(b *batch, d *part, at int64) {
	if b.acquired < a.since || b.repeats {
		return
	}
	if b.paced == nil {
		b.paced = d.partition
	}
	took := float64(max(at-b.acquired, 1))
	perRecord := math.Log(took / float64(b.accepted+d.size()))
	now := pace{math.Log(took), perRecord, perRecord * perRecord}
	a.count(b.member, &part{partition: b.paced}, b.acquired, func(c *cell) {
		s := &c.samples[slowness]
		if b.accepted == 0 {
			s.batches++
			s.allBatches++
			s.first = earliest(s.first, b.acquired)
		}
		s.pace.add(&b.pace, -1)
		s.records += d.size()
		s.pace.add(&now, 1)
	})
	b.accepted += d.size()
	b.pace = now
	b.member.seriesOf(b.paced).noteExample(slowness, example{d.partition, d.first, b.acquired})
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
	return ratio >= minSlowdown && hold >= noticeableHold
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
func judgePace(strata []stratum, suspects int) (all []comparison) {
	for _, e := range episodes(strata, slowness, func(s *stratum) float64 { return slowExcess(&s.own, s.peers.meanLog()) }) {
		c := comparison{span: e.span}
		c.own, c.peers = sumStrata(strata[e.first:e.end])
		if slowStands(&c.own, &c.peers, e.ongoing, suspects*periodTries(strata)) {
			all = append(all, c)
		}
	}
	return all
}

// slownessHarms reports whether longer holds in some series cost something, or are beyond what waiting explains. An
// acknowledgement can wait for a fetch, so hold time is not work time.
func (v *view) slownessHarms(slow []*series, own, usual *sample, during span) bool {
	var wait int64
	for _, s := range slow {
		p := v.Brokers.Partition(s.member.group, s.topic.id, s.partition.index)
		backlog := p.HasLag() && p.Log.Arrived != nil && *p.Lag-p.Log.Arrived[age30s] >= enoughRecords
		// A member that only waits takes all that has arrived meanwhile, and so leaves no backlog.
		if backlog && during.ongoing && s.during(during).batches > 0 || own.timePerBatch() > float64(cmp.Or(s.topic.lock, defaultLock)) {
			return true
		}
		if s.during(during).Late >= enoughRecords {
			return true
		}
		wait = max(wait, s.member.library.ackDelay(v.hasSeveralBrokers(s.topic)))
	}
	return own.timePerBatch() > 2*usual.timePerBatch()+float64(wait)
}

func (v *view) hasSeveralBrokers(t *topic) bool {
	brokers := map[int32]bool{}
	return slices.ContainsFunc(v.series[t], func(s *series) bool {
		for _, r := range s.member.routes {
			brokers[r.broker] = true
		}
		return len(brokers) > 1
	})
}
