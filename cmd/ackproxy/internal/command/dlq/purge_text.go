package dlq

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// maxNamedCopyTopics keeps the plan on one screen. JSON has all.
const maxNamedCopyTopics = 10

// printPurgePlan says what a purge would do, or that it has nothing to do.
func printPurgePlan(out io.Writer, cmd *cobra.Command, plan redrive.PurgeResult) {
	topic := english.Named("topic", plan.Topic)
	if plan.Deleted == 0 {
		fmt.Fprintf(out, "No dead letter is to be deleted from %s.\n", topic)
	} else {
		fmt.Fprintf(out, "Would delete %s from %s: %d replayed, %d discarded, %d accepted.\n",
			english.Count(plan.Deleted, "dead letter"), topic, plan.Replayed, plan.Discarded, plan.Accepted)
	}
	if plan.Duplicates > 0 {
		fmt.Fprintf(out, "Would delete %s of dead letters that stay.\n", english.Count(plan.Duplicates, "exact duplicate"))
	}

	printKeptRecords(out, plan)
	printUnerasedMatches(out, cmd, plan)
	if plan.Partitions == 0 {
		return
	}

	fmt.Fprintln(out)
	printMove(out, plan)
	printDiskRemoval(out, cmd, plan)
	if plan.Deleted > 0 {
		printOtherCopies(out, plan)
	}
}

func printKeptRecords(out io.Writer, plan redrive.PurgeResult) {
	kept := plan.Kept
	if kept == (redrive.PurgeKept{}) {
		return
	}

	fmt.Fprintln(out, "These stay:")
	for _, row := range []struct {
		count       int64
		noun, cause string
	}{
		{kept.Open, "dead letter", "open"},
		{kept.Unconfirmed, "dead letter", "unconfirmed"},
		{kept.Scheduled, "dead letter", "scheduled for a round"},
		{kept.Filtered, "dead letter", "not chosen by the filter"},
		{kept.OnlyPayload, "dead letter", "needed for the payload, which another group's dead letter of the record lacks"},
		{kept.HigherCount, "dead letter", "needed for the delivery count, without which an unconfirmed one would be open"},
		{kept.OtherRecords, "record", "not a dead letter, or written by a newer ackproxy"},
	} {
		if row.count > 0 {
			fmt.Fprintf(out, "  %s: %s\n", english.Count(row.count, row.noun), row.cause)
		}
	}
}

// printUnerasedMatches is for a user who wants all that matches a filter to be gone.
func printUnerasedMatches(out io.Writer, cmd *cobra.Command, plan redrive.PurgeResult) {
	if n := plan.MatchingNotClosed; n > 0 && cmd.Flags().Changed("filter") {
		noun := "open or unconfirmed dead letter"
		if plan.Kept.Scheduled > 0 {
			noun = "open, unconfirmed or scheduled dead letter"
		}
		fmt.Fprintf(out, "The filter also matches %s. To delete %s too, first run:\n  %s\n",
			english.Count(n, noun), english.OneOrMany(n, "it", "them"),
			suggestDLQCommand(cmd, "discard", cli.GivenFlags(cmd, "topic", "filter")...))
	}
	if n := plan.Unchecked; n > 0 {
		fmt.Fprintf(out, "%s cannot be checked, for lack of the filter's key or header, and may match too.\n",
			english.Count(n, "dead letter"))
	}
	if n := plan.BehindTransaction; n > 0 {
		fmt.Fprintf(out, "Up to %s behind an open transaction cannot be read, and would stay.\n", english.Count(n, "record"))
	}
}

func printMove(out io.Writer, plan redrive.PurgeResult) {
	if plan.Moved == 0 {
		return
	}

	noun := "dead letter"
	if plan.Kept.OtherRecords > 0 {
		noun = "record"
	}
	fmt.Fprintf(out, "Would move %s to the end of the topic.", english.Count(plan.Moved, noun))
	if plan.RetentionMs > 0 {
		fmt.Fprintf(out, " The topic's retention then starts again, so Kafka keeps %s up to %s longer.\n",
			english.OneOrMany(plan.Moved, "it", "them"), formatRoundedUp(time.Since(plan.OldestMoved)))
	} else {
		fmt.Fprintf(out, " The topic has no retention limit, so that does not change how long %s.\n",
			english.OneOrMany(plan.Moved, "it stays", "they stay"))
	}
}

// formatRoundedUp returns an upper limit in words.
func formatRoundedUp(d time.Duration) string {
	count := func(unit time.Duration) int64 { return int64(max((d+unit-1)/unit, 1)) }
	switch {
	case d <= 2*time.Hour:
		return english.Count(count(time.Minute), "minute")
	case d <= 48*time.Hour:
		return english.Count(count(time.Hour), "hour")
	}
	return english.Count(count(24*time.Hour), "day")
}

func printDiskRemoval(out io.Writer, cmd *cobra.Command, plan redrive.PurgeResult) {
	const delay = "about 6 minutes later, with Kafka's default settings"
	switch {
	case !plan.RewriteAfter.IsZero():
		args := slices.Concat(cli.GivenFlags(cmd, "topic", "filter"), givenIgnoreGroups(cmd), []string{"--rewrite"})
		if plan.Kept.OtherRecords > 0 {
			args = append(args, "--move-other-records")
		}
		fmt.Fprintf(out, "Nobody can read deleted dead letters, but their bytes stay on the brokers' disks for now.\n"+
			"To remove the bytes, run this after %s. They leave the disks %s:\n  %s\n",
			formatMinute(plan.RewriteAfter.Add(time.Minute)), delay, suggestDLQCommand(cmd, "purge", args...))
	case plan.Deleted > 0:
		fmt.Fprintf(out, "The deleted bytes leave the brokers' disks %s.\n", delay)
	case plan.SegmentMs > 0:
		before := time.UnixMilli(time.Now().UnixMilli() - plan.SegmentMs)
		fmt.Fprintf(out, "What was purged before %s leaves the brokers' disks %s.\n"+
			"What was purged later stays there until you run this again.\n", formatMinute(before), delay)
	}
}

func formatMinute(t time.Time) string { return t.Local().Format("2006-01-02 15:04 MST") }

func printOtherCopies(out io.Writer, plan redrive.PurgeResult) {
	fmt.Fprintln(out, "A purge does not delete other copies of the records. They may remain in:")
	if len(plan.CopiesIn) > 0 {
		fmt.Fprintf(out, "  %s, which the records came from or were replayed to\n",
			english.NamedList("topic", plan.CopiesIn, maxNamedCopyTopics))
	}
	fmt.Fprintln(out, "  other groups' dead letters of the same records, in this or another dead-letter topic")
	fmt.Fprintln(out, "  the spools of proxies, and your backups and mirrors")
}

func printPurgeDone(out io.Writer, result redrive.PurgeResult) {
	fmt.Fprintf(out, "\nDeleted %s from %s, and moved %d.\n",
		english.Count(result.Deleted, "dead letter"), english.Named("topic", result.Topic), result.Moved)
}
