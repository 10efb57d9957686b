package findings

import (
	"fmt"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// This file says whether records need a replay. The sentences are short, because they share one screen with the checks.

// adviseOnLoss returns the advice of a Lost finding.
func adviseOnLoss(v *ledger.View, t *ledger.Topic, f *Finding) string {
	advice := describeEarlierAccepts(v, t, f.Records)
	switch late := f.Causes[ledger.CauseAcceptedLate]; {
	case late == f.Records:
		return "A consumer has processed these records, so they need no replay."
	case late > 0:
		advice = joinSentences("Records with a late Accept were processed, so the replay command skips them.", advice)
	}

	advice = joinSentences(advice, replayAdvice(v), "The broker's own DLQ, if enabled, may have them.")
	switch {
	case f.Causes[ledger.CauseRejected] == 0:
		return advice
	case t.Breaker.Passed && t.Breaker.Last >= v.From:
		return advice + " The dlq policy's circuit breaker was open, and let Rejects through without dead letters " +
			"(its setting open: pass)."
	}
	return advice + " The dlq policy keeps rejected records."
}

// describeEarlierAccepts needs an Accept in the log. A repeated first delivery is no evidence of one, because a new
// leader causes that, too.
func describeEarlierAccepts(v *ledger.View, t *ledger.Topic, lost int64) string {
	var accepted int64
	for _, account := range v.Accounts[t] {
		accepted += account.LostAfterAccept
	}
	if accepted == 0 {
		return ""
	}

	subject := "These records were"
	if accepted < lost {
		subject = english.GroupDigits(accepted) + " of these records " + english.OneOrMany(accepted, "was", "were")
	}
	return subject + " accepted earlier, as before an offset reset, and may need no replay: check with ackproxy explain."
}

func replayAdvice(v *ledger.View) string {
	const advice = "You can replay the records until retention removes them. Every group that reads the topic then " +
		"gets them, and some may be processed twice."
	switch {
	case v.KnowsReplays():
		return advice
	case v.Brokers == nil:
		return advice + " Without the brokers, earlier replays are not known."
	}
	return advice + ` Earlier replays are not known, because topic "ackproxy-redrive.history" could not be read.`
}

// describeMaybeArchived is for the records that wait, unless the delivery limit is lower than assumed.
func describeMaybeArchived(v *ledger.View, t *ledger.Topic) string {
	var all, late int64
	for _, account := range v.Accounts[t] {
		all += account.MaybeArchived
		late += account.MaybeArchivedLate
	}

	var text string
	if all > late {
		text = english.GroupedCount(all-late, "record") + " may be lost."
	}
	if late > 0 {
		text = joinSentences(text, fmt.Sprintf("%s %s processed, but accepted after the lock had expired.",
			english.GroupedCount(late, "record"), english.OneOrMany(late, "was", "were")))
	}
	return joinSentences(text,
		fmt.Sprintf("If the group's delivery limit is %d, %s used up all deliveries, and the broker has archived %s. "+
			"If the limit is higher, %s still waiting, and counted as such.",
			t.LowestLikelyLimit(), english.OneOrMany(all, "it has", "they have"), english.OneOrMany(all, "it", "them"),
			english.OneOrMany(all, "it is", "they are")),
		adviseDeliveryLimitQuery(v, t))
}
