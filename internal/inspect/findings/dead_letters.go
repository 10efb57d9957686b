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
		f := newTopicFinding(Broker, t, during, "Dead letters of %s %s be written.",
			displayName(t.Title()), presentOrPast(during, "cannot", "could not"))
		f.questions = []Question{Accounted}
		rejects := max(failure.Edited, failure.Requests)
		f.addEvidence("At least %s %s withheld or made a Release. The latest reason: %s.",
			english.GroupedCount(rejects, "Reject"), english.OneOrMany(rejects, "was", "were"),
			quoteIfUnprintable(failure.Reason))
		f.Advice = "Each redelivery of these records counts as a delivery attempt. ackproxy validate --online checks the topic."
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
		f := newTopicFinding(Lost, t, during, "%s of %s %s no payload.",
			english.GroupedCount(total.Records, "dead letter"), displayName(t.Title()),
			english.OneOrMany(total.Records, "has", "have"))
		f.topicID = t.ID
		f.addEvidence("The reason for the latest: %s.", quoteIfUnprintable(t.NoPayloadExample.Reason))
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
	f := newTopicFinding(Failing, t, during,
		"So many records of %s were rejected that the breaker of dlq has held back their dead letters.",
		displayName(t.Title()))
	if b.Edited > 0 {
		f.addEvidence(
			"At least %s became a Release, so those records reach the delivery limit before they get a dead letter.",
			english.GroupedCount(b.Edited, "Reject"))
	}

	if b.Passed {
		f.addEvidence("Rejects have passed without a dead letter.")
	}

	f.Advice = "Fix the consumer."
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

	f := newTopicFinding(Broker, t, ledger.Span{From: since, To: v.End, Ongoing: true},
		"Dead letters of %s wait on %s.", displayName(t.Title()), joinFirstFew(sortedDisplayNames(stuck)))
	f.questions = []Question{Accounted}
	f.Proxy = soleElementOrEmpty(stuck)
	f.addEvidence("%s went to a proxy's disk, and no audit event says that it has passed them on.",
		english.GroupedCount(waiting, "dead letter"))

	if othersWork {
		f.addEvidence("Other proxies write theirs.")
	}

	f.Advice = "Keep that disk. The proxy's log says why they wait, and ackproxy validate --online checks the topic."
	return []Finding{f.withCause(CauseDeadLetterTopic, waiting)}
}
