package dlq

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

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
	verb := "replayed"
	if r.DryRun {
		verb = "would be replayed"
	}

	var targets []string
	for _, topic := range slices.Sorted(maps.Keys(r.To)) {
		targets = append(targets, fmt.Sprintf("%d to %s", r.To[topic], topic))
	}

	fmt.Fprintf(out, "%s: %s read, %d %s",
		cmp.Or(r.Topic, "the list"), english.Count(r.Read, "record"), r.Redriven, verb)
	if len(targets) > 0 {
		fmt.Fprintf(out, " (%s)", strings.Join(targets, ", "))
	}

	fmt.Fprintln(out)

	printNounCountIfPositive(out, r.AcceptedLate,
		"of these was finished and accepted late, after its lock: that work runs again",
		"of these were finished and accepted late, after their lock: that work runs again")
	printCountIfPositive(out, r.Filtered, "not chosen by the filter")
	printSkipped(out, r)
	printNounCountIfPositive(out, r.Duplicates, "duplicate: its record is replayed only once",
		"duplicates: their record is replayed only once")
	printNounCountIfPositive(out, r.Accepted, "not needed: its group accepted the record later",
		"not needed: their group accepted the record later")
	printNounCountIfPositive(out, r.Discarded, "discarded (--include discarded replays it)",
		"discarded (--include discarded replays them)")
	printNounCountIfPositive(out, r.NoRecord,
		"offset without a record: a transaction marker, or an aborted or compacted record",
		"offsets without a record: transaction markers, or aborted or compacted records")
	printCountIfPositive(out, r.KnownExpired, "expired, as an earlier run has reported")
	printNounCountIfPositive(out, r.Skipped.NoLetter, "skipped: not a dead letter", "skipped: not dead letters")

	if r.Topic != "" && r.Read == 0 && r.Younger == 0 {
		fmt.Fprintln(out, "  the topic has no unread dead letters (a redrive skips any that an earlier run has read)")
	}

	printCountIfPositive(out, r.Younger,
		"left for a later run: not old enough yet, or behind a dead letter that is not")
	if r.Limited {
		fmt.Fprintln(out, "  stopped at --limit: the next run continues, with or without that flag")
	} else if !r.Done {
		fmt.Fprintf(out, "  %d still to be read\n", r.Remaining)
	}

	for _, topic := range slices.Sorted(maps.Keys(r.OtherGroups)) {
		fmt.Fprintf(out, "other groups of %s also receive these records: %s "+
			"(to avoid that, use --to with a topic that only the rejecting group reads)\n",
			topic, joinGroups(r.OtherGroups[topic]))
	}
}

func joinGroups(groups []string) string { return term.Visible(strings.Join(groups, ", ")) }

func printSkipped(out io.Writer, r redrive.Result) {
	skipped := r.Skipped
	printCountIfPositive(out, skipped.Hops, "skipped: more hops than --max-hops")
	if r.Topic == "" {
		printCountIfPositive(out, skipped.NoPayload, "skipped: not in the topic that --reread names")
	} else {
		printNounCountIfPositive(out, skipped.NoPayload,
			"skipped: without payload (a redrive needs --reread TOPIC for it)",
			"skipped: without payload (a redrive needs --reread TOPIC for them)")
	}

	printNounCountIfPositive(out, skipped.NoTopic, "skipped: its topic is missing", "skipped: their topic is missing")
	printNounCountIfPositive(out, skipped.Refused, "skipped: its topic refuses it (too large, or without a key)",
		"skipped: their topic refuses them (too large, or without a key)")
	printNounCountIfPositive(out, skipped.Superseded,
		"skipped: its topic is compacted, and its key has a newer value or was deleted (--overwrite replays it)",
		"skipped: their topic is compacted, and their key has a newer value or was deleted (--overwrite replays them)")
	printCountIfPositive(out, skipped.Newer, "skipped: written by a newer ackproxy")
	printNounCountIfPositive(out, skipped.Expired, "skipped: expired, so the source topic no longer has it",
		"skipped: expired, so the source topic no longer has them")
	printNounCountIfPositive(out, skipped.Recreated,
		"skipped: the source topic was recreated or truncated after it failed",
		"skipped: the source topic was recreated or truncated after they failed")
	printNounCountIfPositive(out, skipped.Timestamp,
		"skipped: its timestamp suggests that the source topic was recreated "+
			"(if a producer's clock is ahead instead, --ignore-timestamps replays it)",
		"skipped: their timestamps suggest that the source topic was recreated "+
			"(if a producer's clock is ahead instead, --ignore-timestamps replays them)")
	printNounCountIfPositive(out, skipped.Uncertain, "skipped: its job may have finished",
		"skipped: their jobs may have finished")
	printCountIfPositive(out, skipped.OtherGroups, "skipped: other groups would repeat their work")
	printCountIfPositive(out, skipped.NoGroup, "skipped: no group reads the topic --to")
	printCountIfPositive(out, skipped.Behind,
		"skipped: behind such a dead letter in its partition, which only a run with the history can pass")
}

// printRetryCommands prints the commands that replay what the run has skipped for lack of a flag.
func printRetryCommands(cmd *cobra.Command, r redrive.Result) {
	args := cli.GivenFlags(cmd,
		"topic", "records", "to", "filter", "include", "afresh", "group", "max-hops", "rate", "batch-records", "limit")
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
		if r.Topic != "" && slices.Contains(r.UncertainCauses, "delivery_limit") {
			cmd.PrintErrln(unconfirmedAdvice)
		}
		cmd.PrintErrln("The skipped jobs may have finished, or may still be delivered. " +
			"To replay them anyway, so that finished jobs run again:")
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "redrive", slices.Concat(args, added)...))
	}

	for _, topic := range slices.Sorted(maps.Keys(r.RepeatingGroups)) {
		cmd.PrintErrf("These groups read %s, and would get records again that have not failed there: %s. "+
			"Use --to with a topic that only the failed group reads, or delete groups that are no longer used.\n",
			topic, joinGroups(r.RepeatingGroups[topic]))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.UnsubscribedGroups)) {
		cmd.PrintErrf("No group reads %s, and by default a group skips the records from before its subscription. "+
			"First let %s read that topic, and then run the command again.\n",
			topic, joinGroups(r.UnsubscribedGroups[topic]))
	}
	if r.Skipped.OtherGroups+r.Skipped.NoGroup > 0 {
		added := append(cli.GivenFlags(cmd, "reread"), "--ignore-groups")
		cmd.PrintErrln("To replay the skipped records anyway:")
		cmd.PrintErrln("  " + suggestDLQCommand(cmd, "redrive", slices.Concat(args, added)...))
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
