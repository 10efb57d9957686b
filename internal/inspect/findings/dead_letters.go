package findings

import (
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// findDeadLetterProblems returns the dead letters that wait, or were refused.
func findDeadLetterProblems(v *ledger.View, t *ledger.Topic) (r ruleResult) {
	var waiting int64
	for _, account := range v.Accounts[t] {
		waiting += account.Spooled
	}

	r.findings = findStuckDeadLetters(v, t, waiting)
	if failure := &t.DeadLetterFailure; failure.Last >= v.From &&
		failure.Last.Sub(failure.First) >= ledger.MinTroubleDuration {
		during := spanOfEvents(v, t, failure.First, failure.Last, failure.Requests)
		f := newFindingAroundTopic(Broker, t, during, "Dead letters from ",
			" "+presentOrPast(during, "cannot", "could not")+" be written.")
		f.questions = []Question{Accounted}
		rejects := max(failure.Edited, failure.Requests)
		f.addEvidence("So ackproxy withheld the Reject, or changed it to Release, for at least %s. "+
			"The latest error: %s.",
			english.GroupedCount(rejects, "delivery"),
			quoteIfUnprintable(failure.Reason))
		f.Advice = "These records are redelivered, and each redelivery counts towards the delivery limit. " +
			"To check the dead-letter topic, run ackproxy validate --online."
		r.merge(resultWithFindings(f.withCause(CauseDeadLetterTopic, failure.Deliveries.Records())))
	}

	r.findings = append(r.findings, findOpenDLQBreaker(v, t)...)
	return r
}

// findDeadLettersWithoutPayload returns a finding for each topic with dead letters that lack their payload.
func findDeadLettersWithoutPayload(v *ledger.View) (found []Finding) {
	totals := map[*ledger.Topic]*ledger.Total{}
	for key, total := range v.Sums {
		if key.Kind == ledger.OutcomeLost && key.Cause == CauseNoPayload {
			ledger.AddTotal(totals, key.Topic, total)
		}
	}

	for t, total := range totals {
		during := spanOfEvents(v, t, total.Since, total.Latest.At, total.Records)
		f := newTopicFinding(Lost, t, during, "%s from %s %s no payload, only headers.",
			english.GroupedCount(total.Records, "dead letter"), topicName(t.Title()),
			english.OneOrMany(total.Records, "has", "have"))
		f.topicID = t.ID
		f.addEvidence("Why the latest dead letter has no payload: %s.", quoteIfUnprintable(t.NoPayloadExample.Reason))
		f.addEvidence("A dead letter without its payload counts as a lost record, and also as a new dead letter.")
		f.Details = describeDiscardedOrReplayedLosses(v, t)
		f.Advice = replayAdvice(v)
		f.Example = total.Latest.Partition.Record(total.Latest.Offset)
		found = append(found, f.withCause(CauseNoPayload, total.Records))
	}

	return found
}

// findOpenDLQBreaker returns a finding if the breaker of dlq has held back dead letters.
func findOpenDLQBreaker(v *ledger.View, t *ledger.Topic) []Finding {
	b := &t.Breaker
	if b.Requests == 0 || b.Last < v.From {
		return nil
	}

	during := spanOfEvents(v, t, b.First, b.Last, b.Requests)
	f := newFindingAroundTopic(Failing, t, during, "So many records in ",
		" were rejected that the dlq policy's circuit breaker opened, and held back their dead letters.")
	if b.Edited > 0 {
		f.addEvidence(
			"ackproxy changed Reject to Release for at least %s, so those records get a dead letter only at the "+
				"delivery limit.",
			english.GroupedCount(b.Edited, "delivery"))
	}

	if b.Passed {
		f.addEvidence("Some Rejects went to the broker without a dead letter.")
	}

	f.Advice = "Find out why the consumer rejects so many records."
	suggestPause(v, t, &f)
	return []Finding{f.withCause(CauseBreakerOpen, b.Deliveries.Records())}
}

func findStuckDeadLetters(v *ledger.View, t *ledger.Topic, waiting int64) []Finding {
	// A spool is sent in order, so the latest dead letters are those that wait.
	since := v.From
	left := waiting
	for i := len(t.Total.Cells) - 1; i >= 0 && left > 0; i-- {
		since = t.Total.Cells[i].Start
		left -= t.Total.Cells[i].Spooled
	}

	oldest := since
	if left > 0 { // some are from before the period
		oldest = 1
	}

	stuck, othersWork := t.StuckSince(oldest, since)
	hasStuckSpool := waiting != 0 && len(stuck) > 0
	if !hasStuckSpool || v.LogCompleteUntil(t).Sub(since) < ledger.MinTroubleDuration+t.TotalWidth || v.Offline() {
		return nil
	}

	f := newFindingAroundTopic(Broker, t, ledger.Span{From: since, To: v.End, Ongoing: true},
		"Dead letters from ", " have not reached the dead-letter topic, and are waiting on the disk "+
			"of "+proxyNames(sortedKeys(stuck))+".")
	f.questions = []Question{Accounted}
	f.Proxy = soleElementOrEmpty(stuck)
	f.addEvidence("%s went to a proxy's spool (its local disk), and no audit event confirms the write to the "+
		"dead-letter topic.",
		english.GroupedCount(waiting, "dead letter"))

	if othersWork {
		f.addEvidence("Other proxies have no trouble writing dead letters, so look for the cause on this proxy.")
	}

	f.Urgent = "Do not delete the proxy's pod, spool or disk: it may have the only copy of these dead letters."
	f.Advice = f.Urgent + " The proxy's own log (stderr) says why the dead letters are waiting. " +
		"To check the dead-letter topic, run ackproxy validate --online."
	return []Finding{f.withCause(CauseDeadLetterTopic, waiting)}
}
