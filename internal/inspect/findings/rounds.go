package findings

import (
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file keeps the rounds of scheduled retries from looking like an outage. A few bad jobs come back as many new
// records, which all fail. So a job counts when it fails for the first time, and its later failures begin no finding.
//
// A retry topic has only such copies. In a source topic, only the dead letter of a record says that it was a copy.

// isExplainedByRounds reports whether most of some faulty records may be copies of jobs that had failed before,
// or whether the other records are too few to judge.
func isExplainedByRounds(t *ledger.Topic, fault ledger.Fault, during ledger.Span, faultyRecords int64) bool {
	if fault == ledger.Slowness || fault == ledger.NewJobsFailing {
		return false
	}
	if t.SourceTopic != "" {
		return true
	}

	// The dead letter of a record follows its first failure.
	all := t.Work().SumOverlapping(during.From, during.To.Add(ledger.MinTroubleDuration))
	others := all.RecordsWith(fault, new(all.SampleOf(fault))) - all.FailedRounds
	if fault == ledger.Unaccepted { // it also has the redeliveries of the bad jobs from earlier, healthy work
		others = min(others, countArrivedJobs(&all))
	}
	return all.FailedRounds > 0 && (2*others < faultyRecords || others < minSampleRecords)
}

// sharesRoundsWithOtherPartitions reports whether rounds fail during the change of a partition, and the other partitions
// do no better. Rounds are counted by topic, so they can explain the failures of the topic before those of a partition.
func (d *degradation) sharesRoundsWithOtherPartitions(work, whole *ledger.Work) bool {
	if d.fault == ledger.Slowness || whole.SumOverlapping(d.From, d.To.Add(ledger.MinTroubleDuration)).FailedRounds == 0 {
		return false
	}
	others := whole.Without(func(s *ledger.Series) bool { return s.Partition == work.Partition })
	return !d.leftSubsetUnaffected(others, work)
}

// areFailuresRetried reports whether the jobs that fail in some time come back in rounds. The log does not say which
// dead letters are scheduled, and the rounds of a few bad jobs say nothing about another kind of failure.
func areFailuresRetried(joined *ledger.Work, during ledger.Span) bool {
	all := joined.SumOverlapping(during.From, during.To)
	return all.FailedRounds > 0 && 2*all.FailedRounds >= countFailedNewJobs(&all)
}

// detectFailingNewJobs returns the episodes that rounds could hide: as the failures of an episode, and as its baseline.
func (d *degradationSearch) detectFailingNewJobs(work *ledger.Work) (all []degradation) {
	if work.Topic.SourceTopic != "" || ledger.SumCells(work.Cells).FailedRounds == 0 {
		return nil
	}

	strata := splitWorkIntoIntervals(work, ledger.NewJobsFailing)
	requiredEvidence := evidenceThreshold(effectiveComparisonCount(strata))
	isSignificant := func(c *degradation) bool {
		if c.subject.Faulty < minSampleRecords || c.To.Sub(c.From) < ledger.MinTroubleDuration {
			return false
		}

		own := c.subject.Rate()
		before := c.baseline.Rate()
		c.evidence = sampleDifferenceEvidence(c.fault, &c.subject, &c.baseline)
		rises := c.baseline.Records >= minSampleRecords && own-before >= minRise && c.evidence >= requiredEvidence
		isLastingOutage := own >= almostAllShare && c.baseline.AllBatches < c.subject.AllBatches
		return rises || isLastingOutage
	}

	for _, share := range failureShares {
		excess := newExcessFaultCounter(share)
		all = append(all, d.findSignificantEpisodes(work, strata, ledger.NewJobsFailing, excess, isSignificant)...)
	}
	return all
}

// checkRetryTopic is the check "succeeds" of a retry topic. Its source topic has the verdict about the jobs.
func checkRetryTopic(v *ledger.View, t *ledger.Topic) explainedCheck {
	reason := fmt.Sprintf("This is the retry topic of %s, where its jobs count when they first fail.",
		topicName(t.SourceTopic))
	for _, source := range t.Group.Topics {
		if source.Name == t.SourceTopic && len(v.Series[source]) > 0 {
			return checkPassed("%s", reason)
		}
	}
	return checkInconclusive("%s This report has no delivery from that topic.", reason)
}

var idleRetryTopic = checkPassed("No job was retried in this period.")

// isIdleRetryTopic reports whether a retry topic has had nothing to deliver, which is usual in a healthy group.
func isIdleRetryTopic(v *ledger.View, t *ledger.Topic, row *Topic, keepsUp explainedCheck) bool {
	hasNoWork := len(v.Series[t]) == 0 && row.Held == 0 && row.Balance.Offsets == 0
	if t.SourceTopic == "" || !hasNoWork {
		return false
	}

	// The brokers know no lag before the first acknowledgement.
	mayHaveRecords := func(account *ledger.Account) bool {
		return account.Broker == nil || account.Broker.Log == nil || account.Broker.Log.End > 0
	}
	wasNeverUsed := len(v.Accounts[t]) > 0 && !slices.ContainsFunc(v.Accounts[t], mayHaveRecords)
	return wasNeverUsed || keepsUp.CheckResult == OK
}

// describeFailedRounds explains the share of accepted deliveries in a source topic. It returns "" without rounds.
func describeFailedRounds(failedRounds int64) string {
	if failedRounds == 0 {
		return ""
	}
	return english.GroupedCount(failedRounds, "failed record") +
		english.OneOrMany(failedRounds, " was a retry of a job", " were retries of jobs") + " that had failed before."
}
