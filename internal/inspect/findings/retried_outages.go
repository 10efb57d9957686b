package findings

import (
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// This file finds the outages that go on in rounds. Their new jobs may all fail within a second, and from then on only
// the rounds show that nothing succeeds. So new jobs begin such an outage, rounds prolong it, and an Accept ends it.

// withRetryTopics returns the work on a topic, with the cells of its retry topics added.
func withRetryTopics(work *ledger.Work) *ledger.Work {
	totals := []*ledger.Series{&work.Topic.Total}
	width := work.Width
	for _, other := range work.Topic.Group.Topics {
		if other.SourceTopic != "" && other.SourceTopic == work.Topic.Name {
			totals = append(totals, &other.Total)
			width = max(width, other.TotalWidth)
		}
	}
	if len(totals) == 1 {
		return work
	}

	joined := ledger.NewWork(work.Topic, nil, totals)
	joined.Width = width
	joined.Series = work.Series
	return joined
}

// addRetriedOutages adds the outages of a topic to its other episodes. An outage absorbs the episodes that it overlaps.
func (d *degradationSearch) addRetriedOutages(work *ledger.Work, all []degradation) []degradation {
	if work.Partition != nil || work.Topic.SourceTopic != "" {
		return all
	}
	joined := withRetryTopics(work)
	if ledger.SumCells(joined.Cells).FailedRounds == 0 {
		return all
	}

	outages := d.findRetriedOutages(joined)
	all = dropEpisodesAcrossRecoveries(joined, all, outages)
	for _, outage := range outages {
		found := outage.Span
		overlaps := func(c degradation) bool { return c.Overlaps(found) }
		for _, c := range all {
			if !overlaps(c) {
				continue
			}
			outage.From = min(outage.From, c.From)
			if c.To > outage.To {
				outage.To = c.To
				outage.Ongoing = c.Ongoing || found.Ongoing
			}
		}

		outage.countJobs(work)
		all = append(slices.DeleteFunc(all, overlaps), outage)
	}
	return all
}

// dropEpisodesAcrossRecoveries keeps an episode from joining two outages between which the group was healthy. An episode
// knows nothing of the Accepts in a retry topic.
func dropEpisodesAcrossRecoveries(joined *ledger.Work, all, outages []degradation) []degradation {
	for i := 1; i < len(outages); i++ {
		earlier := outages[i-1].Span
		later := outages[i].Span
		between := joined.SumOverlapping(earlier.To, later.From)
		jobs := between.SampleOf(ledger.NewJobsFailing)
		if jobs.Records >= minSampleRecords && jobs.Rate() < largeShare {
			all = slices.DeleteFunc(all, func(c degradation) bool { return c.Overlaps(earlier) && c.Overlaps(later) })
		}
	}
	return all
}

// findRetriedOutages looks at each run of intervals without an Accept, oldest first.
func (d *degradationSearch) findRetriedOutages(joined *ledger.Work) (all []degradation) {
	hasAccept := func(c ledger.Cell) bool { return c.Accepted > 0 }
	for first := 0; first < len(joined.Cells); {
		run := joined.Cells[first:]
		if length := slices.IndexFunc(run, hasAccept); length >= 0 {
			run = run[:length]
		}

		if outage, isOutage := d.findOutageInRun(joined, run, first == 0); isOutage {
			isLatestWork := first+len(run) == len(joined.Cells)
			outage.Ongoing = isLatestWork && !d.isNextRoundOverdue(joined.Topic, outage.Span)
			all = append(all, outage)
		}
		first += len(run) + 1
	}
	return all
}

// findOutageInRun returns the outage in some intervals without an Accept.
func (d *degradationSearch) findOutageInRun(
	joined *ledger.Work,
	run []ledger.Cell,
	beginsPeriod bool,
) (outage degradation, isOutage bool) {
	outage = degradation{fault: ledger.NewJobsFailing, isRetriedOutage: true}
	var sum ledger.Cell
	haveManyJobsFailed := false
	for i := range run {
		c := &run[i]
		sum.Add(c)
		if c.Failed() > 0 {
			outage.To = c.Start.Add(joined.Width)
		}
		if countFailedNewJobs(c) == 0 {
			continue
		}

		// The bad jobs of a healthy batch use up their attempts after its last Accept, but have arrived before it.
		arrived := countArrivedJobs(&sum)
		haveManyJobsFailed = haveManyJobsFailed || min(countFailedNewJobs(&sum), arrived) >= minSampleRecords
		outage.From = ledger.Earliest(outage.From, c.Start)
	}
	if sum.FailedRounds == 0 {
		return outage, false
	}

	// The new jobs may have left Options.Window.
	remembered := d.baselines[changeKey{topic: joined.Topic, fault: ledger.NewJobsFailing}]
	if beginsPeriod && remembered.isRetriedOutage && remembered.From < run[0].Start && run[0].Start < remembered.To {
		remembered.To = outage.To
		return remembered, true
	}
	return outage, haveManyJobsFailed && outage.To.Sub(outage.From) >= ledger.MinTroubleDuration
}

func countFailedNewJobs(c *ledger.Cell) int64 { return c.SampleOf(ledger.NewJobsFailing).Faulty }

// countArrivedJobs counts the first deliveries that are not known to be rounds.
func countArrivedJobs(c *ledger.Cell) int64 { return c.Delivered - c.Redelivered - c.FailedRounds }

// countJobs sets the samples of an outage, unless those that it remembers have more.
func (d *degradation) countJobs(work *ledger.Work) {
	if subject := d.faultSampleIn(work); subject.Faulty > d.subject.Faulty {
		d.subject = *subject
	}

	var healthy ledger.Cell
	for i := range work.Cells {
		if c := &work.Cells[i]; c.Accepted > 0 && (c.Start < d.From || c.Start >= d.To) {
			healthy.Add(c)
		}
	}
	if baseline := healthy.SampleOf(d.fault); baseline.Records > d.baseline.Records {
		d.baseline = baseline
	}
}

// isNextRoundOverdue reports whether the jobs of an outage seem to get no more rounds. The backoff doubles, so a wait
// can be as long as all earlier ones together.
func (d *degradationSearch) isNextRoundOverdue(t *ledger.Topic, outage ledger.Span) bool {
	wait := d.view.LogCompleteUntil(t).Sub(outage.To)
	pause := fetchRule{}
	return wait > max(maxGapWithinEpisode, 2*outage.Length()) && !pause.isCoveredByActiveRule(d.view, t.Group.Name)
}

// mayBeRetriedOutage reports whether many new jobs have failed with or after the latest Accept, and rounds since then.
// Those are either the bad jobs among the latest work, or an outage that began in the middle of it.
func mayBeRetriedOutage(t *ledger.Topic) bool {
	cells := withRetryTopics(t.Work()).Cells
	latest := len(cells) - 1
	for latest > 0 && cells[latest].Accepted == 0 {
		latest--
	}
	if latest < 0 || ledger.SumCells(cells[latest+1:]).FailedRounds == 0 {
		return false
	}
	return countFailedNewJobs(new(ledger.SumCells(cells[latest:]))) >= minSampleRecords
}
