package findings

import (
	"cmp"
	"fmt"
	"slices"
)

// This file compares the work on a topic, or on one of its partitions, with the same work at an earlier time. Outliers
// are left out, so what it finds is common to the other members.

const (
	// enoughRecords is how many records it takes to say anything about a share of them.
	enoughRecords = 10
	// almostAll is the share of failed deliveries from which on a group accepts almost nothing. A group that releases
	// each record until its fifth delivery stays below it.
	almostAll = 0.9
	// largeShare is the lowest share of failures that makes an episode.
	largeShare = 0.15
	// minRise is by how much the share of failures must have risen.
	minRise = 0.2
	// A share of at least smallShare, and smallRiseFactor times the usual one, is worth a sentence.
	smallShare      = 0.02
	smallRiseFactor = 4
)

// change is an episode in which the work differs from other times.
type change struct {
	episode
	fault    fault
	before   sample // with the time after it, if too little came before
	evidence float64
}

type changeKey struct {
	partition *partition
	fault     fault
}

// changesOf returns the episodes that pass a test. The time to compare with leaves out earlier changes.
func (w *work) changesOf(strata []stratum, f fault, excess func(*stratum) float64, stands func(*change) bool) (all []change) {
	remembered, remembers := w.topic.ongoing[changeKey{w.partition, f}]
	var before sample
	other, _ := sumStrata(strata)
	next := 0
	for _, e := range episodes(strata, f, excess) {
		skipped, _ := sumStrata(strata[next:e.first])
		before.add(&skipped)
		next = e.first
		other.remove(&e.own)
		choices := []change{{episode: e, fault: f, before: before}, {episode: e, fault: f, before: other}}
		switch {
		case f == slowness: // a start is often slow, so slowness needs a time before it
			choices = choices[:1]
		case before.records < enoughRecords:
			choices = choices[1:]
		case e.to-e.from < lasting: // a run of bad records gets no second chance
			choices = choices[:1]
		}
		if remembers && e.from <= remembered.to && e.to > remembered.from && remembered.before.records >= before.records {
			continued := change{episode: e, fault: f, before: remembered.before}
			continued.from = min(e.from, remembered.from)
			choices = slices.Insert(choices, 0, continued)
		}
		for len(choices) > 0 && !stands(&choices[0]) {
			choices = choices[1:]
		}
		if len(choices) == 0 {
			other.add(&e.own)
			continue
		}
		all = append(all, choices[0])
		next = e.end
	}
	return all
}

// clearest keeps one of the changes that overlap: one that goes on, or else that with the most evidence.
func clearest(all []change) (kept []change) {
	slices.SortStableFunc(all, func(a, b change) int { return cmp.Compare(b.evidence, a.evidence) })
	for _, ongoing := range []bool{true, false} {
		for _, c := range all {
			if c.ongoing == ongoing && !slices.ContainsFunc(kept, func(o change) bool { return o.overlaps(c.span) }) {
				kept = append(kept, c)
			}
		}
	}
	return kept
}

// failures returns the episodes in which far more fails than at other times, or almost everything does.
func (v *view) failures(w *work, tries int) (all []change) {
	for _, f := range []fault{releasing, rejecting, expiring, unaccepted} {
		strata := w.strata(f)
		enough := enoughEvidence(tries * periodTries(strata))
		shares := []float64{almostAll, 0.6, 0.3, largeShare}
		if f == unaccepted {
			shares = shares[:1]
		}
		for _, share := range shares {
			all = append(all, w.changesOf(strata, f, above(share), func(c *change) bool { return v.isFailure(w, c, enough) })...)
		}
	}
	for i := range all {
		// On a quiet topic, no better work follows a burst.
		if c := &all[i]; c.ongoing && c.to-c.from < lasting {
			c.ongoing = v.spanOfEvents(w.topic, c.from, c.to, c.own.allBatches).ongoing
		}
	}
	return clearest(all)
}

// isFailure is the rule. If too few batches show a rise, it notes a doubt.
func (v *view) isFailure(w *work, c *change, enough float64) bool {
	own, before := c.own.rate(), c.before.rate()
	compared := c.before.records >= enoughRecords
	rises := compared && own-before >= minRise && farMore(own, before) && !w.onlyRetriesFail(c)
	if !rises && (compared || c.fault != unaccepted) {
		return false
	}
	during := w.between(c.from, c.to+lasting/4)
	if c.fault == expiring || c.fault == unaccepted && 2*during.Expired > c.own.faulty {
		// Locks also expire for a lock that is too short, for one record, and for a broker.
		after := w.between(c.from, c.to+hangLocks*w.topic.lock)
		if 2*after.Late >= after.Expired || v.hasFound(w.topic, c.span, Poison) || v.brokersExplain(w.topic, c.span) {
			return false
		}
	}
	ended := during.Rejected + during.lastReleased
	harmed := ended >= enoughRecords && 2*ended >= during.samples[releasing].faulty
	matters := c.to-c.from >= lasting || harmed
	if !rises {
		return matters && during.Delivered-during.Redelivered >= enoughRecords
	}
	c.evidence = c.fault.evidence(&c.own, &c.before)
	if c.fault != unaccepted {
		c.evidence = max(c.evidence, compare([]stratum{{own: c.own, peers: c.before}}).byRecords)
	}
	differs := c.own.allBatches >= minFaultyBatches && c.evidence >= enough
	if harmed && !differs && c.fault != unaccepted && rateEvidence(own, c.own.records, before, c.before.records) >= enough {
		v.doubts[w.topic] = fmt.Sprintf("%s failed for good in a few batches. That may be a short outage, or a run of bad records: look at their dead letters.", count(ended, "record"))
	}
	return differs && matters
}

// onlyRetriesFail reports whether redeliveries explain a short rise of Rejects. After a burst, its bad records return
// without the good ones. If their first deliveries have failed more than usual, that is an episode of its own.
func (w *work) onlyRetriesFail(c *change) bool {
	if c.fault != rejecting || c.to-c.from >= lasting {
		return false
	}
	first := sample{records: c.own.records, faulty: c.own.faulty - w.between(c.from, c.to).Redelivered}
	return first.rate()-c.before.rate() < minRise/2
}

// smallRise describes a lasting rise of Rejects that is too small for a finding, or returns "".
func (v *view) smallRise(t *topic) string {
	w := t.work()
	strata := w.strata(rejecting)
	enough := enoughEvidence(periodTries(strata))
	rises := w.changesOf(strata, rejecting, above(smallShare), func(c *change) bool {
		higher := c.before.records >= enoughRecords && c.own.rate() >= smallRiseFactor*c.before.rate()
		// Each earlier batch counts, or else one large batch of a backlog would outweigh a long healthy time.
		evidence := rateEvidence(c.own.rate(), c.own.trials(), c.before.rate(), c.before.allBatches)
		return higher && c.to-c.from >= lasting && evidence >= enough && !v.hasCause(t, c.span)
	})
	if len(rises) == 0 {
		return ""
	}
	c := &rises[len(rises)-1]
	return fmt.Sprintf("Rejects rose from %s to %s of the records for %s, %s. That is too little for a finding.",
		percent(c.before.rate()), percent(c.own.rate()), duration(c.to-c.from), c.tense("up to now", "until "+duration(v.now-c.to)+" ago"))
}

// slowdowns returns the episodes in which the work is far slower than before.
func (v *view) slowdowns(w *work, tries int) (all []change) {
	strata := w.strata(slowness)
	start := w.topic.ongoing[changeKey{w.partition, slowness}].before
	for i := 0; i < len(strata) && start.batches < minFaultyBatches*2; i++ {
		start.add(&strata[i].own)
	}
	stands := func(c *change) bool {
		lasts := c.to-c.from+int64(c.own.timePerBatch()) >= lasting
		if !lasts || !slowStands(&c.own, &c.before, c.ongoing, tries*periodTries(strata)) || v.brokersExplain(w.topic, c.span) {
			return false
		}
		harms := v.slownessHarms(w.series, &c.own, &c.before, c.span)
		if !harms {
			v.harmless[w.topic.group.name] = paceEvidence(&c.own, &c.before, "before", c.span)
		}
		return harms
	}
	// The mean of all is too high if most of the log is slow, and that of the start if the members had to warm up.
	whole, _ := sumStrata(strata)
	for _, usual := range []float64{start.meanLog(), whole.meanLog()} {
		all = append(all, w.changesOf(strata, slowness, func(s *stratum) float64 { return slowExcess(&s.own, usual) }, stands)...)
	}
	return clearest(all)
}

func (v *view) failing(t *topic) []Finding { return v.changes(t, v.failures) }
func (v *view) slow(t *topic) []Finding    { return v.changes(t, v.slowdowns) }

// changes returns the findings of a detector for a topic. It names partitions if the others were spared.
func (v *view) changes(t *topic, detect func(*work, int) []change) (found []Finding) {
	whole := t.work()
	whole.series = v.series[t]
	if accounts := v.accounts[t]; len(accounts) > 1 {
		for _, p := range accounts {
			w := whole.without(func(s *series) bool { return s.partition != p.partition })
			w.partition = p.partition
			for _, c := range detect(w, len(accounts)) {
				if !v.outliersExplain(w, &c) && !w.sharesBatches(&c) {
					found = append(found, v.changeFinding(w, &c))
				}
			}
		}
	}
	for _, c := range detect(whole, 1) {
		if v.outliersExplain(whole, &c) {
			continue
		}
		within := func(f Finding) bool { return f.Partition != nil && f.span.overlaps(c.span) }
		named := func(s *series) bool {
			return slices.ContainsFunc(found, func(f Finding) bool { return within(f) && *f.Partition == s.partition.index })
		}
		if !slices.ContainsFunc(found, within) || !whole.without(named).spared(whole, &c) {
			outlasts := func(f Finding) bool { return f.span.ongoing && !c.ongoing && f.span.to > c.to+lasting/4 }
			found = slices.DeleteFunc(found, func(f Finding) bool { return within(f) && !outlasts(f) })
			found = append(found, v.changeFinding(whole, &c))
		}
	}
	return found
}

// othersAreSlowToo reports whether the other partitions share a slowdown, although too little for a finding.
func (v *view) othersAreSlowToo(w *work, c *change) bool {
	whole := w.topic.work()
	whole.series = v.series[w.topic]
	others := whole.without(func(s *series) bool { return s.partition == w.partition })
	return c.fault == slowness && others.sampleDuring(c).timePerRecord() > c.own.timePerRecord()/2
}

// sharesBatches reports whether the slow batches of a partition have many records of others. The pace of a batch counts
// for only one of its partitions.
func (w *work) sharesBatches(c *change) bool {
	return c.fault == slowness && 2*c.own.records > 3*w.between(c.from, c.to).Delivered
}

// outliersExplain reports whether a change is limited to members that were outliers then.
func (v *view) outliersExplain(w *work, c *change) bool {
	outlying := func(s *series) bool { return slices.ContainsFunc(v.outlying[s.member], c.overlaps) }
	if !slices.ContainsFunc(w.series, outlying) {
		return false
	}
	rest := w.without(outlying)
	return rest.sampleDuring(c).records < enoughRecords || rest.spared(w, c)
}

func (w *work) sampleDuring(c *change) *sample {
	during := w.between(c.from, c.to)
	return new(during.sampleOf(c.fault))
}

// rateDuring returns the share of failures in the intervals of the members, which may be longer than the change.
func (w *work) rateDuring(c *change) float64 {
	return w.without(func(*series) bool { return false }).sampleDuring(c).rate()
}

// spared reports whether a part of some work went on well during a change of the whole.
func (w *work) spared(whole *work, c *change) bool {
	s := w.sampleDuring(c)
	if c.fault == slowness {
		return s.batches >= minFaultyBatches && !farSlower(s, &c.before)
	}
	return s.records >= enoughRecords && s.rate() < (whole.rateDuring(c)+c.before.rate())/2
}

var failureVerbs = map[fault]string{releasing: "released at their first delivery", rejecting: "rejected", expiring: "left to expire", unaccepted: "not accepted"}

func (v *view) changeFinding(w *work, c *change) Finding {
	f := Finding{Group: w.topic.group.name, Topic: w.topic.title(), Basis: Seen, span: c.span, Records: c.own.faulty}
	f.span.from = max(c.from, v.since)
	if v.options.Window > 0 {
		w.topic.ongoing[changeKey{w.partition, c.fault}] = *c
	}
	where := name(f.Topic)
	if w.partition != nil {
		f.Partition = &w.partition.index
		where = fmt.Sprintf("partition %d of %s", w.partition.index, where)
	}
	if c.fault == slowness {
		f.Records = c.own.records
		f.Text = fmt.Sprintf("Work on %s %s %.0f times as long as before.", where, c.tense("takes", "took"), c.own.timePerRecord()/c.before.timePerRecord())
		f.Evidence = []string{paceEvidence(&c.own, &c.before, "before", c.span)}
	} else {
		f.Text = fmt.Sprintf("Work on %s %s: %s of the records %s %s.", where, c.tense("fails", "failed"), percent(c.own.rate()), c.tense("are", "were"), failureVerbs[c.fault])
		usual := "The log has no better time to compare with."
		if c.before.records >= enoughRecords {
			usual = fmt.Sprintf("Outside such episodes it was %s.", percent(c.before.rate()))
		}
		f.Evidence = []string{fmt.Sprintf("That is %s of %s. %s", Number(c.own.faulty), Number(c.own.records), usual)}
	}
	spread := w.spread(c, &f)
	f.Evidence = append(f.Evidence, spread)
	if !c.ongoing {
		f.Evidence = append(f.Evidence, w.describeEnd(c))
	}
	f.Advice = "Look at what the members share: a deploy, a service that they call, or the records since then."
	if w.partition != nil && !v.othersAreSlowToo(w, c) {
		f.Advice = "Other partitions do not show this. Look at the records of this one, and at who produces them."
	}
	return f
}

// describeEnd tells a recovery from a fall to a share that is still far above the usual one.
func (w *work) describeEnd(c *change) string {
	// The margin leaves out the redeliveries of what has failed.
	next := w.between(c.to+lasting/4, c.to+lasting/4+lasting)
	after := next.sampleOf(c.fault)
	if c.fault != slowness && after.faulty >= enoughRecords && after.rate() >= max(smallShare, smallRiseFactor*c.before.rate()) {
		return fmt.Sprintf("It eased after %s, to %s.", duration(c.to-c.from), percent(after.rate()))
	}
	return fmt.Sprintf("It ended after %s.", duration(c.to-c.from))
}

// spread says which pods have the trouble, and gives the finding an example.
func (w *work) spread(c *change, f *Finding) string {
	byClient := map[*client]*cell{}
	var latest example
	for _, s := range w.series {
		during := s.during(span{from: c.from, to: c.to})
		if byClient[s.member.client] == nil {
			byClient[s.member.client] = new(cell)
		}
		byClient[s.member.client].add(&during)
		for kind, e := range s.examples {
			fits := fault(kind) == c.fault || c.fault == unaccepted && fault(kind) != slowness
			if fits && e.at >= c.from && e.at > latest.at && (c.ongoing || c.fault != slowness) {
				latest = e
			}
		}
	}
	if latest.partition != nil {
		f.Example = latest.partition.record(latest.offset)
	}
	var affected []string
	working := 0
	rate := w.rateDuring(c)
	for client, during := range byClient {
		s := during.sampleOf(c.fault)
		if s.records == 0 {
			continue
		}
		working++
		if c.fault == slowness && s.meanLog() > (c.own.meanLog()+c.before.meanLog())/2 || c.fault != slowness && s.rate() > rate/2 {
			affected = append(affected, client.title())
		}
	}
	slices.Sort(affected)
	switch {
	case working == 1 && len(affected) == 1:
		if w.partition != nil {
			f.Or = affected[0]
		}
		return fmt.Sprintf("Only %s worked on it, so the cause may also be in that pod.", affected[0])
	case len(affected) == 0:
		return "A shorter period shows which pods had it."
	case len(affected) == working:
		return fmt.Sprintf("All pods are alike: %s.", few(affected))
	}
	return fmt.Sprintf("%d of %d pods show it: %s.", len(affected), working, few(affected))
}

func paceEvidence(own, usual *sample, when string, during span) string {
	return fmt.Sprintf("A batch %s %s and a record %s, against %s and %s %s.", during.tense("takes", "took"), duration(int64(own.timePerBatch())), duration(int64(own.timePerRecord())),
		duration(int64(usual.timePerBatch())), duration(int64(usual.timePerRecord())), when)
}
