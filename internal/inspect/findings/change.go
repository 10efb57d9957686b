package findings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// This file compares the work on a topic, or on one of its partitions, with the same work at an earlier time. Outliers
// are left out, so what it finds is common to the other members.

const (
	// lasting is how long trouble must last to be more than a blip, which redeliveries are there to bridge.
	lasting = int64(20 * time.Second / time.Microsecond)
	// enoughRecords is how many records it takes to say anything about a share of them.
	enoughRecords = 10
	// almostAll is the share of failed deliveries from which on a group accepts almost nothing. A group that releases
	// each record until its fifth delivery stays below it.
	almostAll = 0.9
	// minRise is by how much the share of failures must have risen.
	minRise = 0.2
)

// work is the cells of the members of a topic or a partition, added up by interval, oldest first.
type work struct {
	topic     *topic
	partition *partition // nil for the whole topic
	series    []*series
	cells     []cell
	// hangs says that expired locks count as failures. They do not if a lock that is too short, or a record, explains them.
	hangs bool
}

func workOf(t *topic, p *partition, all []*series, hasPoison bool) *work {
	w := &work{topic: t, partition: p}
	byStart := map[int64]int{}
	for _, s := range all {
		if p != nil && s.partition != p {
			continue
		}
		w.series = append(w.series, s)
		for i := range s.cells {
			byStart[s.cells[i].start] = 0
		}
	}
	for start := range byStart {
		w.cells = append(w.cells, cell{start: start})
	}
	slices.SortFunc(w.cells, func(a, b cell) int { return cmp.Compare(a.start, b.start) })
	for i := range w.cells {
		byStart[w.cells[i].start] = i
	}
	for _, s := range w.series {
		for i := range s.cells {
			w.cells[byStart[s.cells[i].start]].add(&s.cells[i])
		}
	}
	total := sumCells(w.cells)
	w.hangs = 2*total.Late < total.Expired && !hasPoison
	return w
}

func sumCells(cells []cell) (total cell) {
	for i := range cells {
		total.add(&cells[i])
	}
	return total
}

// unaccepted is no fault of a member. It measures all deliveries, where the samples of faults leave out retries.
const unaccepted = faultKinds

// sampleOf returns the sample of a cell for a fault.
func (w *work) sampleOf(c *cell, f fault) sample {
	if f != unaccepted {
		return c.samples[f]
	}
	s := sample{faulty: c.Released + c.Rejected, first: c.start}
	if w.hangs {
		s.faulty += c.Expired
	}
	s.records = s.faulty + c.Accepted
	s.allBatches = c.samples[releasing].allBatches // of first deliveries, because one bad record fails many times
	return s
}

func (w *work) strata(f fault) (all []stratum) {
	for i := range w.cells {
		if s := w.sampleOf(&w.cells[i], f); s.records > 0 || s.allBatches > 0 {
			all = append(all, stratum{start: w.cells[i].start, own: s})
		}
	}
	return all
}

// change is a period in which the work differs from the rest of the time.
type change struct {
	fault       fault
	from, to    int64 // starts of its first and its last interval
	goesOn      bool
	own, before sample // before is the time after it, if the log begins with the period
	evidence    float64
}

// changeOf returns the worst period of some strata.
func changeOf(strata []stratum, f fault, excess func(*stratum) float64) (c change, found bool) {
	p := worstPeriod(strata, excess)
	if p.from == p.to {
		return c, false
	}
	c = change{fault: f, from: strata[p.from].start, to: strata[p.to-1].start, goesOn: p.goesOn}
	c.own, _ = sumStrata(strata[p.from:p.to])
	c.before, _ = sumStrata(strata[:p.from])
	// A start is often slow, so slowness needs a time before it.
	if c.before.records < enoughRecords && f != slowness {
		c.before, _ = sumStrata(strata[p.to:])
	}
	return c, true
}

// between returns the sum of the intervals that begin from one time to another.
func (w *work) between(from, to int64) (total cell) {
	for i := range w.cells {
		if from <= w.cells[i].start && w.cells[i].start <= to {
			total.add(&w.cells[i])
		}
	}
	return total
}

// failure returns the period in which far more fails than before, or in which almost everything does. If too
// few batches show that, it notes a doubt.
func (v *view) failure(w *work, tries int) (worst change, found bool) {
	for _, f := range []fault{releasing, rejecting, expiring, unaccepted} {
		if f == expiring && !w.hangs {
			continue
		}
		strata := w.strata(f)
		thresholds := []float64{almostAll, 0.6, 0.3, 0.15}
		if f == unaccepted {
			thresholds = thresholds[:1]
		}
		for _, threshold := range thresholds {
			c, exists := changeOf(strata, f, func(s *stratum) float64 { return float64(s.own.faulty) - threshold*float64(s.own.records) })
			if !exists {
				continue
			}
			c.evidence = c.weigh()
			during := w.between(c.from, c.to+lasting/4)
			ended := during.Rejected + during.lastReleased
			harmed := ended >= enoughRecords && 2*ended >= during.samples[releasing].faulty
			always := f == unaccepted && c.before.records < enoughRecords && during.Delivered-during.Redelivered >= enoughRecords
			enough := enoughEvidence(tries * periodTries(strata))
			differs := c.own.allBatches >= minFaultyBatches && c.evidence >= enough
			if harmed && !differs && f != unaccepted && c.rises() && c.evidenceOf(c.own.records, c.before.records) >= enough {
				v.doubts[w.topic] = fmt.Sprintf("%s failed for good in a few batches. That may be a short outage, or a run of bad records: look at their dead letters.", count(ended, "record"))
			}
			matters := c.to+v.slotWidth-c.from >= lasting || harmed
			if (always || differs) && matters && (!found || c.evidence > worst.evidence) {
				worst = c
				found = true
			}
		}
	}
	return worst, found
}

// rises reports whether the failures have risen by enough to matter, if that is no chance.
func (c *change) rises() bool {
	own, before := c.own.rate(), c.before.rate()
	return c.before.records >= enoughRecords && own-before >= minRise && farMore(own, before)
}

// weigh returns the evidence for a rise of failures, which is 0 unless the rise matters.
func (c *change) weigh() float64 {
	if !c.rises() {
		return 0
	}
	// Each batch counts as one trial, which fails with its share of failed records.
	evidence := c.evidenceOf(c.own.allBatches, c.before.allBatches)
	if c.fault == unaccepted {
		return evidence
	}
	return max(evidence, compare([]stratum{{own: c.own, peers: c.before}}).byRecords)
}

// evidenceOf returns the logarithm of the likelihood ratio for "the rates differ", if they are those of this many
// independent trials.
func (c *change) evidenceOf(ownTrials, earlierTrials int64) float64 {
	entropy := func(p float64) float64 {
		if p <= 0 || p >= 1 {
			return 0
		}
		return -p*math.Log(p) - (1-p)*math.Log(1-p)
	}
	own, before := c.own.rate(), c.before.rate()
	n, m := float64(ownTrials), float64(earlierTrials)
	return (n+m)*entropy((n*own+m*before)/max(n+m, 1)) - n*entropy(own) - m*entropy(before)
}

// slowdown returns the period in which the work is far slower than before.
func (v *view) slowdown(w *work, tries int) (change, bool) {
	strata := w.strata(slowness)
	var start sample
	for i := 0; i < len(strata) && start.batches < minFaultyBatches*2; i++ {
		start.add(&strata[i].own)
	}
	// The mean of all is too high if most of the log is slow, and that of the start if the members had to warm up.
	all, _ := sumStrata(strata)
	for _, usual := range []float64{start.meanLog(), all.meanLog()} {
		c, exists := changeOf(strata, slowness, func(s *stratum) float64 { return slowExcess(&s.own, usual) })
		length := c.to + v.slotWidth - c.from + int64(c.own.timePerBatch())
		if exists && length >= lasting && slowStands(&c.own, &c.before, c.goesOn, tries*periodTries(strata)) {
			return c, true
		}
	}
	return change{}, false
}

// changes returns the findings of the kinds Failing and Slow for a topic.
func (v *view) changes(all *work) (found []Finding) {
	t := all.topic
	whole := all
	if ordinary := slices.DeleteFunc(slices.Clone(all.series), func(s *series) bool { return v.outlying[s.member] }); len(ordinary) < len(all.series) {
		whole = workOf(t, nil, ordinary, v.hasPoison[t])
	}
	var parts []*work
	if accounts := v.accounts[t]; len(accounts) > 1 {
		for _, c := range accounts {
			parts = append(parts, workOf(t, c.partition, whole.series, v.hasPoison[t]))
		}
	}
	for _, detect := range []func(*work, int) (change, bool){v.failure, v.slowdown} {
		ofTopic, inTopic := detect(whole, 1)
		var narrower []Finding
		rest := slices.Clone(whole.series)
		for _, w := range parts {
			if c, exists := detect(w, len(parts)); exists {
				narrower = append(narrower, v.changeFinding(w, &c))
				rest = slices.DeleteFunc(rest, func(s *series) bool { return s.partition == w.partition })
			}
		}
		if inTopic && (len(narrower) == 0 || !workOf(t, nil, rest, v.hasPoison[t]).spared(&ofTopic)) {
			narrower = []Finding{v.changeFinding(whole, &ofTopic)}
		}
		found = append(found, narrower...)
	}
	return found
}

// spared reports whether the work went on well during a change.
func (w *work) spared(c *change) bool {
	during := w.between(c.from, c.to)
	s := w.sampleOf(&during, c.fault)
	if c.fault == slowness {
		return s.batches >= minFaultyBatches && !farSlower(&s, &c.before)
	}
	return s.records >= enoughRecords && s.rate() < c.own.rate()/2
}

var failureVerbs = map[fault]string{releasing: "are released at their first delivery", rejecting: "are rejected", expiring: "expire", unaccepted: "are not accepted"}

func (v *view) changeFinding(w *work, c *change) Finding {
	f := Finding{Kind: Failing, Group: w.topic.group.name, Topic: w.topic.title(), Basis: Seen, Since: timeOf(max(c.from, v.from)), Records: c.own.faulty}
	where := name(f.Topic)
	if w.partition != nil {
		f.Partition = &w.partition.index
		where = fmt.Sprintf("partition %d of %s", w.partition.index, where)
	}
	if c.fault == slowness {
		f.Kind = Slow
		f.Records = c.own.records
		f.Text = fmt.Sprintf("Work on %s takes %.0f times as long as before.", where, c.own.timePerRecord()/c.before.timePerRecord())
		f.Evidence = []string{paceEvidence(&c.own, &c.before, "before")}
	} else {
		f.Text = fmt.Sprintf("Work on %s fails: %s of the records %s.", where, percent(c.own.rate()), failureVerbs[c.fault])
		usual := "The log has no better time to compare with."
		if c.before.records >= enoughRecords {
			usual = fmt.Sprintf("At other times it was %s.", percent(c.before.rate()))
		}
		f.Evidence = []string{fmt.Sprintf("That is %s of %s. %s", Number(c.own.faulty), Number(c.own.records), usual)}
	}
	f.Evidence = append(f.Evidence, w.spread(c, &f))
	if !c.goesOn {
		f.Until = timeOf(c.to + v.slotWidth)
		f.Evidence = append(f.Evidence, fmt.Sprintf("It ended after %s.", duration(c.to+v.slotWidth-c.from)))
	}
	f.Advice = "Look at what the members share: a deploy, a service that they call, or the records since then."
	if w.partition != nil {
		f.Advice = "Other partitions do not show this. Look at the records of this one, and at who produces them."
	}
	return f
}

// spread says which pods have the trouble, and gives the finding an example.
func (w *work) spread(c *change, f *Finding) string {
	byClient := map[*client]*cell{}
	var latest example
	for _, s := range w.series {
		during := (&work{cells: s.cells}).between(c.from, c.to)
		if byClient[s.member.client] == nil {
			byClient[s.member.client] = new(cell)
		}
		byClient[s.member.client].add(&during)
		for kind, e := range s.examples {
			fits := fault(kind) == c.fault || c.fault == unaccepted && fault(kind) != slowness
			if fits && e.at >= c.from && e.at > latest.at && (c.goesOn || c.fault != slowness) {
				latest = e
			}
		}
	}
	if latest.partition != nil {
		f.Example = latest.partition.record(latest.offset)
	}
	var affected []string
	working := 0
	for client, during := range byClient {
		s := w.sampleOf(during, c.fault)
		if s.records == 0 {
			continue
		}
		working++
		if c.fault == slowness && s.meanLog() > (c.own.meanLog()+c.before.meanLog())/2 || c.fault != slowness && s.rate() > c.own.rate()/2 {
			affected = append(affected, client.title())
		}
	}
	slices.Sort(affected)
	switch {
	case working == 1 && len(affected) == 1:
		return fmt.Sprintf("Only %s worked on it, so the cause may also be in that pod.", affected[0])
	case len(affected) == working:
		return fmt.Sprintf("All pods are alike: %s.", few(affected))
	}
	return fmt.Sprintf("%d of %d pods show it: %s.", len(affected), working, few(affected))
}

func paceEvidence(own, usual *sample, when string) string {
	return fmt.Sprintf("A batch takes %s and a record %s, against %s and %s %s.", duration(int64(own.timePerBatch())), duration(int64(own.timePerRecord())),
		duration(int64(usual.timePerBatch())), duration(int64(usual.timePerRecord())), when)
}
