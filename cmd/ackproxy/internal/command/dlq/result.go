package dlq

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file prints the result of a redrive.

func printCountIfPositive(out io.Writer, count int64, meaning string) {
	if count > 0 {
		fmt.Fprintf(out, "  %d %s\n", count, meaning)
	}
}

// printNounCountIfPositive is for a meaning that has a singular and a plural.
func printNounCountIfPositive(out io.Writer, count int64, one, many string) {
	printCountIfPositive(out, count, english.OneOrMany(count, one, many))
}

func printRedriveResult(cmd *cobra.Command, r redrive.Result) {
	out := cmd.OutOrStdout()
	fmt.Fprintln(out, describeReplayed(r))

	printNounCountIfPositive(out, r.AcceptedLate,
		"of these jobs had finished after its lock expired, and runs again",
		"of these jobs had finished after their lock expired, and run again")
	printNounCountIfPositive(out, r.RedrivenScheduled,
		"of these was scheduled for a round", "of these were scheduled for a round")
	printSkipped(out, r)
	printCountIfPositive(out, r.Scheduled, "left for the scheduler: scheduled for a round. "+
		"To replay only these now, add --include scheduled --filter state=scheduled")
	printCountIfPositive(out, r.Younger, "left for a later run: too new for --filter older")
	printCountIfPositive(out, r.Filtered, "not selected by the filters")
	printCountIfPositive(out, r.Duplicates, "not needed: the job is already replayed, or another of its dead letters replays it")
	printCountIfPositive(out, r.Accepted, "not needed: the group has finished the job since")
	printCountIfPositive(out, r.Discarded, "not needed: discarded earlier. To replay discarded dead letters, add --include discarded")
	printNounCountIfPositive(out, r.Skipped.NoLetter, "ignored: not a dead letter", "ignored: not dead letters")

	if r.Limited {
		fmt.Fprintln(out, "Stopped at --limit. Run the command again to replay more.")
	}
	for _, topic := range slices.Sorted(maps.Keys(r.AlsoFailedGroups)) {
		fmt.Fprintf(out, "The jobs have also failed in these groups of topic %s, which get the same copies: %s.\n",
			term.Visible(topic), joinGroups(r.AlsoFailedGroups[topic]))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.OtherGroups)) {
		fmt.Fprintf(out, "These other groups of topic %s also receive the records: %s. "+
			"To avoid that, use --to with a topic that only the failed group reads.\n",
			term.Visible(topic), joinGroups(r.OtherGroups[topic]))
	}
}

func describeReplayed(r redrive.Result) string {
	verb, noun := "Replayed", "dead letter"
	if r.DryRun {
		verb = "Would replay"
	}
	if r.Topic == "" {
		noun = "record"
	}

	var targets []string
	for _, topic := range slices.Sorted(maps.Keys(r.To)) {
		if len(r.To) > 1 {
			topic = fmt.Sprintf("%s (%d)", topic, r.To[topic])
		}
		targets = append(targets, term.Visible(topic))
	}

	text := fmt.Sprintf("%s %s from %s", verb, english.Count(r.Redriven, noun), cmp.Or(r.Topic, "the list"))
	switch {
	case len(targets) > 0:
		return text + " to " + strings.Join(targets, ", ") + "."
	case r.Topic != "" && r.Done && !r.HasNoDeadLetters && r.Unsettled()+r.Younger == 0:
		return text + ": none of the selected dead letters is open."
	}
	return text + "."
}

func joinGroups(groups []string) string { return term.Visible(strings.Join(groups, ", ")) }

func printSkipped(out io.Writer, r redrive.Result) {
	skipped := r.Skipped
	noPayload := "the dead letter lacks the record. --reread TOPIC reads the record from its source topic"
	if r.Topic == "" {
		noPayload = "the record is not in the topic that --reread names"
	}

	for _, row := range []struct {
		count int64
		why   string
	}{
		{skipped.Hops, "the job has failed again after several replays. To replay it once more, add --max-hops 0"},
		{skipped.NoPayload, noPayload},
		{skipped.NoTopic, "the source topic does not exist. Create it, or name another topic with --to"},
		{skipped.Refused, "the topic refuses the record. If the record is too large, raise the topic's max.message.bytes"},
		{skipped.Superseded, "the topic is compacted, and the key has a newer value or was deleted. " +
			"To replace that value, add --overwrite"},
		{skipped.Newer, "a newer ackproxy has written the dead letter. Use that version"},
		{skipped.Expired, "the record has expired in its source topic"},
		{r.KnownExpired, "the record has expired in its source topic, as an earlier run has reported"},
		{skipped.Recreated, "the source topic was recreated or truncated after the job failed"},
		{skipped.Timestamp, "the record's timestamp suggests that the source topic was recreated. " +
			"If only a producer's clock is ahead, add --ignore-timestamps"},
		{r.NoRecord, "the offset has no record, but a transaction marker, or an aborted or compacted record"},
		{skipped.Uncertain, "the job may have finished"},
		{skipped.OtherGroups, "other groups would repeat their work"},
		{skipped.NoGroup, "no group would receive the record from the topic that --to names"},
	} {
		printCountIfPositive(out, row.count, "skipped: "+row.why)
	}
}

// uncertainAdvice explains the values of --include that need more than their name.
var uncertainAdvice = map[string]string{
	"delivery_limit": unconfirmedAdvice,
	"no_history": "A redrive before 0.17.0 has read these dead letters without recording what it replayed. " +
		"Most likely, it has replayed them.",
	"interrupted": "An earlier redrive was interrupted while it sent these records. " +
		"They would have expired in their topic by now, so it is not known which of them arrived.",
}

// printRetryCommands prints the commands that replay what the run has skipped for lack of a flag.
func printRetryCommands(cmd *cobra.Command, r redrive.Result, startedAt time.Time) {
	args := cli.GivenFlags(cmd,
		"topic", "records", "value-file", "to", "filter", "include", "afresh", "max-hops", "rate", "batch-records", "limit")
	args = append(args, givenIgnoreGroups(cmd)...)
	for _, name := range []string{"overwrite", "ignore-timestamps", "dry-run"} {
		if isSet, _ := cmd.Flags().GetBool(name); isSet {
			args = append(args, "--"+name)
		}
	}

	topics := slices.DeleteFunc(slices.Sorted(maps.Keys(r.NoPayloadTopics)), func(topic string) bool {
		return topic == ""
	})
	if len(topics) > 0 {
		cmd.PrintErrln(
			"To replay the skipped records from their source topic, check that you expect this topic, and run:")
	}

	for _, topic := range topics[:min(len(topics), maxCommands)] {
		added := suggest.Flag("--reread", topic)
		if filter := suggest.Filter("topic", topic); !slices.Contains(args, filter) {
			added = append(added, "--filter", filter)
		}
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "redrive", slices.Concat(args, added)...))
	}

	if len(r.UncertainCauses) > 0 {
		added := append(cli.GivenFlags(cmd, "reread"),
			suggest.Flag("--include", strings.Join(r.UncertainCauses, ","))...)
		for _, cause := range r.UncertainCauses {
			if advice := uncertainAdvice[cause]; advice != "" && r.Topic != "" {
				cmd.PrintErrln(advice)
			}
		}
		cmd.PrintErrln("The skipped jobs may have finished, or may still be delivered. " +
			"To replay them anyway, so that finished jobs run again:")
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "redrive", slices.Concat(args, added)...))
	}

	for _, topic := range slices.Sorted(maps.Keys(r.RepeatingGroups)) {
		cmd.PrintErrf("These groups read %s, and would get records again for which they have no open dead letter: %s. "+
			"Use --to with a topic that only the failed group reads, or delete groups that are no longer used.\n",
			topic, joinGroups(r.RepeatingGroups[topic]))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.UnsubscribedGroups)) {
		cmd.PrintErrf("No group reads %s now, and by default a group skips the records from before its start. "+
			"First let %s read that topic, and then run the command again.\n",
			topic, joinGroups(r.UnsubscribedGroups[topic]))
	}
	if r.Skipped.OtherGroups+r.Skipped.NoGroup > 0 {
		added := append(cli.GivenFlags(cmd, "reread"), "--ignore-groups")
		cmd.PrintErrln("To replay the skipped records anyway:")
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "redrive", slices.Concat(args, added)...))
	}
	mayHideFailedJobs := slices.Contains(r.UncertainCauses, "delivery_limit") // inspect knows when a discard is safe
	if r.Topic != "" && r.Unsettled() > 0 && !r.DryRun && !r.Limited && !mayHideFailedJobs {
		notNewer := "older=" + startedAt.UTC().Format(time.RFC3339Nano) // replayed jobs may fail again meanwhile
		discard := append(cli.GivenFlags(cmd, "topic", "filter"), "--filter", notNewer, "--dry-run")
		if r.Scheduled > 0 || r.HasScheduledTopic { // a discard would end retries, also those whose round is running
			discard = slices.Insert(discard, len(discard)-1, "--filter", "state!=scheduled")
		}
		cmd.PrintErrln("If the skipped jobs need not run, discard their dead letters. To preview that:")
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "discard", discard...))
	}
}

func noDeadLettersError(cmd *cobra.Command, topic string) error {
	return cli.Failed(fmt.Errorf("none of the records read from %s is a dead letter (%s lists the dead-letter topics)",
		topic, suggestDLQCommand(cmd, "inspect")))
}

// Limits for the lines that name skipped records. A frequent cause must not hide a rare one.
const (
	maxSkipLinesPerCause = 20
	maxSkipLines         = 200
)

// skipPrinter names the first records and ranges that a redrive skips.
type skipPrinter struct {
	out            io.Writer
	linesByCause   map[string]int
	lines, unnamed int
}

func (p *skipPrinter) printOrCount(id string, err error) {
	cause := err.Error()
	if p.lines == maxSkipLines || p.linesByCause[cause] == maxSkipLinesPerCause {
		p.unnamed++
		return
	}
	p.lines++
	p.linesByCause[cause]++
	fmt.Fprintf(p.out, "%s is skipped: %s\n", term.Visible(id), cause)
}

func (p *skipPrinter) printUnnamedCount() {
	if p.unnamed > 0 {
		fmt.Fprintf(p.out, "%d more skipped %s not named\n", p.unnamed,
			english.OneOrMany(p.unnamed, "record or range is", "records or ranges are"))
	}
}
