package findings

import (
	"cmp"
	"math"
	"slices"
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
	start, end int64
	own, peers sample
}

// timeline has samples by topic and by the start of their interval.
type timeline map[*topic]map[int64]*sample

func (t timeline) add(m *member, f fault) {
	for _, s := range m.series {
		if t[s.topic] == nil {
			t[s.topic] = map[int64]*sample{}
		}
		slots := t[s.topic]
		for i := range s.cells {
			c := &s.cells[i]
			if c.samples[f].records == 0 {
				continue
			}
			if slots[c.start] == nil {
				slots[c.start] = new(sample)
			}
			slots[c.start].add(&c.samples[f])
		}
	}
}

// slot is an interval of a topic, with the sample of all members that are compared.
type slot struct {
	start int64
	all   *sample
}

// sorted returns the slots of each topic, oldest first.
func (t timeline) sorted() map[*topic][]slot {
	all := map[*topic][]slot{}
	for topic, slots := range t {
		for start, s := range slots {
			all[topic] = append(all[topic], slot{start, s})
		}
		slices.SortFunc(all[topic], func(a, b slot) int { return cmp.Compare(a.start, b.start) })
	}
	return all
}

// strataOf returns the strata of a suspect, oldest first. everybody includes the suspect. What the peers did more than
// reach before its first delivery or after its last is left out: a pod that it has replaced is no peer.
func strataOf(own timeline, everybody map[*topic][]slot, reach int64) (all []stratum) {
	for t, slots := range own {
		first, last := int64(math.MaxInt64), int64(0)
		for start := range slots {
			first = min(first, start)
			last = max(last, start)
		}
		var open stratum
		begun := len(all)
		for _, s := range everybody[t] {
			if s.start < first-reach || s.start > last+reach {
				continue
			}
			peers := *s.all
			if mine := slots[s.start]; mine != nil {
				open.start = earliest(open.start, s.start)
				open.end = s.start + t.width
				open.own.add(mine)
				peers.remove(mine)
			}
			open.peers.add(&peers)
			if open.own.records > 0 && open.peers.records > 0 {
				all = append(all, open)
				open = stratum{}
			}
		}
		// What only the suspect did at the end has nothing to be compared with.
		if len(all) > begun && open.own.records == 0 {
			all[len(all)-1].peers.add(&open.peers)
		}
	}
	slices.SortStableFunc(all, func(a, b stratum) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.own.first, b.own.first), cmp.Compare(a.own.records, b.own.records))
	})
	return all
}

func (s *sample) remove(o *sample) {
	s.records -= o.records
	s.faulty -= o.faulty
	s.allBatches -= o.allBatches
	s.batches -= o.batches
	s.faultySquared -= o.faultySquared
	s.recordsSquared -= o.recordsSquared
	s.faultyTimesRecords -= o.faultyTimesRecords
	s.pace.add(&o.pace, -1)
}

func (s *sample) rate() float64 { return min(float64(s.faulty)/float64(max(s.records, 1)), 1) }

// comparison is the result for some strata.
type comparison struct {
	span
	own, peers sample
	// peerRate is the share of faults that the peers would have had on the suspect's mix of topics and times.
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
		own, peers := &strata[i].own, &strata[i].peers
		c.own.add(own)
		c.peers.add(peers)
		records.add(float64(own.faulty), float64(own.records), float64(peers.faulty), float64(peers.records))
		// A batch counts with its share of faulty records. One large batch must not stand for several.
		ownBatches, peerBatches := float64(own.allBatches), float64(peers.allBatches)
		batches.add(min(own.rate()*ownBatches, float64(own.batches)), ownBatches, peers.rate()*peerBatches, peerBatches)
		weight := float64(own.records) * float64(peers.records) / float64(own.records+peers.records)
		weights += weight
		ownRate += weight * own.rate()
		peerRate += weight * peers.rate()
	}
	if ownRate <= peerRate {
		c.peerRate = c.own.rate()
		return c
	}
	// The suspect's plain rate may be above its weighted one. The peers' rate keeps its proportion to it.
	c.peerRate = max(peerRate/weights, c.own.rate()*peerRate/ownRate)
	c.byRecords = records.evidence() / clusterSize(&c.own, &c.peers)
	c.byBatches = batches.evidence()
	return c
}

// clusterSize returns how many faulty records count as one observation: 1 if records fail one by one, and the size of a
// batch if batches fail as a whole. Few batches cannot show which it is, so the estimate begins at the latter.
func clusterSize(own, peers *sample) float64 {
	const priorBatches = 1
	whole := max((own.faultySquared+peers.faultySquared)/float64(own.faulty+peers.faulty), 1)
	observed := min(max(own.dispersion(whole), peers.dispersion(whole), 1), whole)
	batches := float64(max(own.batches+peers.batches, 0))
	return (batches*observed + priorBatches*whole) / (batches + priorBatches)
}

// dispersion returns the variance of the faults between batches, in units of what independent records would give. If all
// records have the fault, there is nothing to measure, and it returns unknown.
func (s *sample) dispersion(unknown float64) float64 {
	p := s.rate()
	switch p {
	case 0:
		return 0
	case 1:
		return unknown
	}
	residuals := s.faultySquared - 2*p*s.faultyTimesRecords + p*p*s.recordsSquared
	return residuals / (float64(s.records) * p * (1 - p))
}

// farMore reports whether the difference matters, if it is no chance.
func farMore(own, peers float64) bool {
	return own-peers >= minExcess && own*(1-peers) >= minOddsRatio*peers*(1-own)
}

// stands reports whether the suspect is an outlier. With more tries, chance has more opportunities.
func (c *comparison) stands(tries int) bool {
	return farMore(c.own.rate(), c.peerRate) && c.own.batches >= minFaultyBatches && max(c.byRecords, c.byBatches) >= enoughEvidence(tries)
}

func enoughEvidence(tries int) float64 { return minEvidence + math.Log(float64(tries)) }

func sumStrata(strata []stratum) (own, peers sample) {
	for i := range strata {
		own.add(&strata[i].own)
		peers.add(&strata[i].peers)
	}
	return own, peers
}

// judge returns the episodes in which a suspect differs from its peers. A short difference that is over is what a run of
// bad records looks like, and does not count.
func judge(strata []stratum, suspects int) (all []comparison) {
	whole := compare(strata)
	tries := suspects * periodTries(strata)
	excess := func(s *stratum) float64 { return above(min(s.peers.rate()+minExcess, 1))(s) }
	var rest []stratum
	next := 0
	for _, e := range episodes(strata, rejecting, excess) {
		whole.span = span{strata[0].start, e.to, e.ongoing || len(strata)-e.end < len(strata)/4}
		c := compare(strata[e.first:e.end])
		c.span = e.span
		sinceThen := c
		if e.ongoing {
			sinceThen = compare(strata[e.first:])
		}
		large := sinceThen.own.rate()-sinceThen.peerRate >= minRecentExcess && (e.ongoing || e.to-e.from >= lasting)
		if c.stands(tries) && (large && sinceThen.stands(tries) || farMore(whole.own.rate(), whole.peerRate)) {
			all = append(all, c)
			rest = append(rest, strata[next:e.first]...)
			next = e.end
		}
	}
	// Chance alone makes episodes of a steady difference. They count only if the other time is clearly better.
	other := compare(append(rest, strata[next:]...))
	if whole.stands(suspects) && farMore(other.own.rate(), other.peerRate) {
		return []comparison{whole}
	}
	return all
}
