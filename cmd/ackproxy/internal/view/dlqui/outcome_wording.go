package dlqui

import (
	"fmt"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file says what an action will do, or has done, for somebody without a terminal.

// skipTexts follow "Skipped 3 jobs:", so each is about any one of them.
var skipTexts = map[redrive.SkipCause]string{
	redrive.SkipUnconfirmed: "The job may already have finished. To replay it anyway, open its dead letter.",
	redrive.SkipAcceptedLate: "The worker has finished the job, but Kafka had stopped waiting for its answer. " +
		"To replay it anyway, open its dead letter.",
	redrive.SkipScheduled: "The job will be tried again by itself. To replay it now, open its dead letter.",
	redrive.SkipClosed:    "The job is already replayed, discarded or finished.",

	redrive.SkipHops: "The job has already failed after several replays. To replay it once more, open its dead letter.",
	redrive.SkipNoPayload: "The dead letter has no copy of the job. " +
		"An administrator can let this page read the job from its topic (--reread).",
	redrive.SkipNoTopic: "The job's topic is not known, or no longer exists. An administrator can choose another one (--to).",
	redrive.SkipRefused: "The topic refuses the job, for example because it is too large. Ask your administrator.",
	redrive.SkipSuperseded: "The topic keeps only the latest value of each key, and this key has a newer one. " +
		"A replay would bring the old value back.",
	redrive.SkipNewer:     "A newer ackproxy has written the dead letter. An administrator must upgrade this page.",
	redrive.SkipGone:      "The dead letter has no copy of the job, and its topic no longer has it either. It can only be discarded.",
	redrive.SkipUncertain: "The job may already have finished. To replay it anyway, open its dead letter.",
	redrive.SkipInterrupted: "An interrupted replay may already have sent the job, and that can no longer be checked. " +
		"Ask your administrator.",
	redrive.SkipOtherGroups: "Other groups read the same topic, and would run the job a second time%s. " +
		"An administrator can give the failed group a topic of its own (--to), or allow the second run (--ignore-groups).",
	redrive.SkipNoGroup: "The job would go to a topic that its group does not read%s. " +
		"Start its workers, or ask your administrator.",
}

func countJobs[N int | int64](n N) string { return english.GroupedCount(int64(n), "job") }

func describeRunning(kind string, count int) string {
	if kind == kindDiscard {
		return fmt.Sprintf("Discarding %s.", countJobs(count))
	}
	return fmt.Sprintf("Replaying %s, as fast as the workers finish them.", countJobs(count))
}

// replayFacts has the sums of the results of a replay.
type replayFacts struct {
	targets, otherGroups, alsoFailed, repeating, unsubscribed, technical []string
	unpaced                                                              map[string]string
}

func sumResults(results []redrive.Result) replayFacts {
	facts := replayFacts{unpaced: map[string]string{}}
	add := func(names *[]string, more ...string) {
		*names = slices.Compact(slices.Sorted(slices.Values(append(*names, more...))))
	}
	for _, result := range results {
		add(&facts.targets, slices.Collect(maps.Keys(result.To))...)
		add(&facts.otherGroups, slices.Concat(slices.Collect(maps.Values(result.OtherGroups))...)...)
		add(&facts.alsoFailed, slices.Concat(slices.Collect(maps.Values(result.AlsoFailedGroups))...)...)
		add(&facts.repeating, slices.Concat(slices.Collect(maps.Values(result.RepeatingGroups))...)...)
		add(&facts.unsubscribed, slices.Concat(slices.Collect(maps.Values(result.UnsubscribedGroups))...)...)
		add(&facts.technical, result.Warnings...)
		maps.Copy(facts.unpaced, result.Unpaced)
	}
	return facts
}

const maxNames = 10

// describeReplay gets isComplete false after an error or a stop.
func describeReplay(outcome *redrive.ReplayOutcome, isCheck, isComplete bool) action {
	facts := sumResults(outcome.Results)
	result := action{Count: outcome.Replayed, Technical: facts.technical}
	targets := english.NamedList("topic", facts.targets, maxNames)
	switch {
	case outcome.Replayed == 0 && isCheck:
		result.Summary = "There is nothing to replay."
	case outcome.Replayed == 0:
		result.Summary = "No job was replayed."
	case isCheck:
		result.Summary = fmt.Sprintf("This will send %s to %s, to run again.", countJobs(outcome.Replayed), targets)
	default:
		result.Summary = fmt.Sprintf("Replayed %s to %s.", countJobs(outcome.Replayed), targets)
	}

	if len(facts.otherGroups) > 0 {
		result.Warnings = append(result.Warnings, fmt.Sprintf("The same topic is read by %s, where replayed jobs run a second time.",
			english.NamedList("group", facts.otherGroups, maxNames)))
	}
	if len(facts.alsoFailed) > 0 {
		result.Warnings = append(result.Warnings, fmt.Sprintf("The same jobs have failed in %s, and run again there too. "+
			"If you have corrected a value, it applies there as well.", english.NamedList("group", facts.alsoFailed, maxNames)))
	}
	if outcome.HasHiddenGroups() && isCheck {
		result.Warnings = append(result.Warnings, "This page cannot see all groups. If another group reads the same topic, "+
			"replayed jobs run a second time there.")
	}
	for _, group := range slices.Sorted(maps.Keys(facts.unpaced)) {
		if state := facts.unpaced[group]; state != "unreadable" {
			result.Details = append(result.Details, fmt.Sprintf("The %s is %s, so replayed jobs wait until it gets to them.",
				english.Named("group", group), state))
		}
	}

	for _, skip := range outcome.Skips {
		result.Skips = append(result.Skips, describeSkip(skip, facts))
	}
	if outcome.Left > 0 && isComplete {
		result.Skips = append(result.Skips, skippedJobs{Count: outcome.Left, Text: closedMeanwhileText})
	} else if outcome.Left > 0 {
		result.Details = append(result.Details, fmt.Sprintf("It ended before it got to %s. "+
			"Replay again to continue: no job is sent twice.", countJobs(outcome.Left)))
	}
	return result
}

func describeFailedAgain(count int) string {
	return fmt.Sprintf("%s %s failed again so far, and %s.", countJobs(count), english.OneOrMany(count, "has", "have"),
		english.OneOrMany(count, "has a new dead letter", "have new dead letters"))
}

const closedMeanwhileText = "The job was replayed, discarded, finished or scheduled in the meantime, or its dead letter has expired."

func describeSkip(skip redrive.Skip, facts replayFacts) skippedJobs {
	skipped := skippedJobs{Count: skip.Count, Text: skipTexts[skip.Cause]}
	for _, place := range skip.Letters {
		skipped.IDs = append(skipped.IDs, place.String())
	}

	groups := map[redrive.SkipCause][]string{redrive.SkipOtherGroups: facts.repeating, redrive.SkipNoGroup: facts.unsubscribed}
	if names, hasNames := groups[skip.Cause]; hasNames {
		skipped.Text = fmt.Sprintf(skipped.Text, " ("+english.NamedList("group", names, maxNames)+")")
	}
	return skipped
}

// describeLeftOut explains the chosen dead letters that an action has not taken, because of their state.
func describeLeftOut(skips []redrive.Skip) (described []skippedJobs) {
	for _, skip := range skips {
		described = append(described, describeSkip(skip, replayFacts{}))
	}
	return described
}

func describeDiscard(sum redrive.DiscardResult, taken redrive.RecordCounts, isCheck, isComplete bool) action {
	result := action{Count: min(int(sum.Discarded+sum.RunningRounds), taken.Failed)}
	switch {
	case result.Count == 0 && isCheck:
		result.Summary = "There is nothing to discard."
	case result.Count == 0:
		result.Summary = "No job was discarded."
	case isCheck:
		result.Summary = fmt.Sprintf("This will discard %s, so that %s not run again.", countJobs(result.Count),
			english.OneOrMany(result.Count, "it does", "they do"))
		result.Details = append(result.Details, "Nothing is deleted, but this page cannot replay a discarded job.")
	default:
		result.Summary = fmt.Sprintf("Discarded %s.", countJobs(result.Count))
	}

	warn := func(count int64, format string) {
		if count > 0 {
			result.Warnings = append(result.Warnings, fmt.Sprintf(format, countJobs(count)))
		}
	}
	if isCheck && result.Count > 0 {
		warn(int64(taken.Scheduled), "That includes %s that would have been tried again without you.")
		warn(int64(taken.Unconfirmed), "That includes %s of which it is not known whether the work was done.")
	}
	warn(sum.TooLate, "A replay has already begun to send %s, which may run despite the discard.")
	warn(sum.RunningRounds, "The next try of %s is already running. It cannot be stopped, but no other follows.")
	warn(sum.UnendedRounds, "The next try of %s is just being sent, so further tries may follow. Look again in a minute.")

	if left := taken.Failed - result.Count - int(sum.UnendedRounds); left > 0 && isComplete {
		result.Skips = append(result.Skips, skippedJobs{Count: left, Text: closedMeanwhileText})
	} else if left > 0 {
		result.Details = append(result.Details, fmt.Sprintf("It ended before it got to %s. Discard again to continue.", countJobs(left)))
	}
	return result
}
