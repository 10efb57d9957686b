package dlq

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// maxNamedDiscards is enough to notice a filter that has chosen the wrong records.
const maxNamedDiscards = 10

func newDiscardCmd() *cobra.Command {
	var flags dlqFlags
	var format cli.OutputFormat
	var o redrive.DiscardOptions
	var terms, topics []string
	var all bool
	cmd := &cobra.Command{
		Use:   "discard",
		Short: "Mark dead letters as needing no replay",
		Long: `Mark dead letters as needing no replay, for example because you have repaired their records by
hand. Choose them with --filter or --all, and preview with --dry-run. Dead letters that are already
replayed, discarded or accepted are left as they are. A discarded job gets no more rounds. A round
that is already running cannot be stopped, and may still succeed.

The command deletes nothing: "dlq purge" does that. To replay discarded dead letters after all, add
"--include discarded" to "dlq redrive".

A discard applies to a record in one group. Another group's dead letter of the record stays open.
A running redrive skips discarded records, except those that it is already sending. The command
names these.
"dlq show" and "ackproxy explain" print your user name and --note.

Exit codes:
  0  the matching dead letters are discarded, or none matches
  1  matching dead letters still wait on the proxy's disk (checked only with -c), the topic is no
     dead-letter topic, a retry is just being sent, or the command could not finish
  2  the configuration or the command line is wrong` + clusterHelp + filterHelp,
		Example: `  ackproxy dlq discard -c ackproxy.yaml --topic dlq.orders --filter key=order-17 --dry-run
  ackproxy dlq discard -c ackproxy.yaml --topic dlq.orders --filter key=order-17 --note 'refunded by hand'`,
		Args: cobra.NoArgs,
	}

	flags.addToCommand(cmd)
	format.Flag(cmd)
	addFilterFlag(cmd, &terms)
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "dead-letter `TOPIC` to read")
	cmd.Flags().StringVar(&o.Reread, "reread", "",
		"if dead letters lack the key, value or header to filter by, look it up in this source `TOPIC`")
	cmd.Flags().StringVar(&o.Note, "note", "", "why they need no replay: one line of `TEXT`, at most 500 bytes")
	cmd.Flags().BoolVar(&all, "all", false, "discard all open, unconfirmed and scheduled dead letters that the topic has now")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be discarded")

	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		o.Topic, err = requireSingleTopic(cmd, topics)
		if err != nil {
			return err
		}

		o.Filter, err = redrive.ParseFilter(terms)
		err = errors.Join(err, o.Validate())
		switch {
		case err != nil:
			return cli.UsageErrorf("%w", err)
		case len(terms) == 0 && !all:
			return cli.UsageErrorf("choose the dead letters with --filter KEY=VALUE, or write --all")
		case len(terms) > 0 && all:
			return cli.UsageErrorf("--all and --filter cannot be used together")
		}

		location, err := flags.resolveLocation(cmd)
		if err != nil {
			return err
		}

		o.User = cli.LookUpUser(cmd.Context(), nil)
		o.Client = withQuotaWarning(cmd, location.opts)
		o.ConfiguredLimit = location.limits
		if o.Reread != "" {
			if err := requireSourceCluster(cmd, location); err != nil {
				return err
			}
		}

		chosen := spoolSelection{
			cluster:        flags.cluster,
			topic:          o.Topic,
			filter:         o.Filter,
			withoutPayload: filterWithoutPayloadTerms(terms),
		}
		return runThenFailIfUnseen(cmd, location, chosen, func() error { return runDiscard(cmd, format, o) })
	}
	return cmd
}

// filterWithoutPayloadTerms returns a filter for the dead letters that may match, whatever their unknown key, value and
// headers are.
func filterWithoutPayloadTerms(terms []string) redrive.Filter {
	needsPayload := func(term string) bool {
		return strings.HasPrefix(term, "key") || strings.HasPrefix(term, "value") || strings.HasPrefix(term, "header.")
	}
	filter, _ := redrive.ParseFilter(slices.DeleteFunc(slices.Clone(terms), needsPayload)) // all terms have been parsed
	return filter
}

func runDiscard(cmd *cobra.Command, format cli.OutputFormat, o redrive.DiscardOptions) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), stopSignals()...)
	defer stop()

	count := newProgressLine(cmd, "records read:")
	o.Progress = count.update
	o.Warn = newWarningPrinter(cmd)
	var named []redrive.Replay
	o.Discarded = func(discard redrive.Replay) {
		if len(named) < maxNamedDiscards {
			named = append(named, discard)
		}
	}
	var late []string
	o.TooLate = func(record redrive.Replay) {
		if len(late) < maxNamedDiscards {
			late = append(late, formatSourceRecord(record.Topic, record.Partition, record.Offset))
		}
	}
	var rounds []redrive.Replay
	o.RunningRound = func(round redrive.Replay) {
		if len(rounds) < maxNamedDiscards {
			rounds = append(rounds, round)
		}
	}
	result, err := redrive.Discard(ctx, o)
	count.finishLine()

	if format == cli.FormatJSON {
		err = cmp.Or(err, cli.WriteJSON(cmd.OutOrStdout(), result))
	} else if err == nil || result.Read > 0 {
		printDiscardResult(cmd.OutOrStdout(), result, named)
		printRunningRounds(cmd.OutOrStdout(), result, rounds)
	}

	if result.TooLate > 0 {
		o.Warn(describeLateDiscards(result.TooLate, late))
	}

	switch {
	case err != nil:
		return exitErrorWithAdvice(cmd, err, ": run the command again to continue")
	case result.UnendedRounds > 0:
		return cli.Failed(fmt.Errorf("the retries of %s may go on, because it is not known yet where the scheduler has "+
			"sent the round (run the command again in a minute)", english.Count(result.UnendedRounds, "job")))
	case result.Read > 0 && result.Unreadable == result.Read:
		return noDeadLettersError(cmd, o.Topic)
	case result.Unchecked > 0:
		n := result.Unchecked
		o.Warn(fmt.Sprintf("%s may match too, but %s the filter's key, value or header (add --reread with the source topic, "+
			"or filter by partition and offset)", english.Count(n, "dead letter"), english.OneOrMany(n, "lacks", "lack")))
	case result.Filtered > 0 && result.Discarded+result.Duplicates+result.Replayed+result.Accepted+result.RunningRounds == 0:
		o.Warn("the filter matches no dead letter")
	}
	return nil
}

func describeLateDiscards(count int64, named []string) string {
	if more := count - int64(len(named)); more > 0 {
		named = append(named, fmt.Sprint(more, " more"))
	}
	return fmt.Sprintf("a redrive has already begun to replay %s, so %s may run despite the discard: %s",
		english.Count(count, "record"), english.OneOrMany(count, "its job", "their jobs"), english.JoinWithAnd(named))
}

func printRunningRounds(out io.Writer, result redrive.DiscardResult, named []redrive.Replay) {
	if result.RunningRounds == 0 {
		return
	}

	verb := "Ended"
	if result.DryRun {
		verb = "Would end"
	}
	fmt.Fprintf(out, "%s the retries of %s whose round is already sent.\n", verb, english.Count(result.RunningRounds, "job"))
	for _, round := range named {
		fmt.Fprintf(out, "  record %s, for %s, sent %s ago\n", formatSourceRecord(round.Topic, round.Partition, round.Offset),
			english.Named("group", round.DiscardedFor), formatAge(time.Now(), round.Time))
	}
	if more := result.RunningRounds - int64(len(named)); more > 0 {
		fmt.Fprintf(out, "  and %d more\n", more)
	}
	fmt.Fprintln(out, "A round that is running cannot be stopped: the job may still succeed, or may just have. "+
		"If it fails, no further round follows.")
}

func printDiscardResult(out io.Writer, result redrive.DiscardResult, named []redrive.Replay) {
	verb := "Discarded"
	if result.DryRun {
		verb = "Would discard"
	}
	fmt.Fprintf(out, "%s %s in %s.\n", verb, english.Count(result.Discarded, "dead letter"),
		english.Named("topic", result.Topic))
	for _, discard := range named {
		fmt.Fprintf(out, "  record %s", formatSourceRecord(discard.Topic, discard.Partition, discard.Offset))
		if discard.DiscardedFor != "" {
			fmt.Fprintf(out, ", for %s", english.Named("group", discard.DiscardedFor))
		}
		fmt.Fprintln(out)
	}
	if more := result.Discarded - int64(len(named)); more > 0 {
		fmt.Fprintf(out, "  and %d more\n", more)
	}

	for _, left := range []struct {
		count       int64
		noun, cause string
	}{
		{result.Filtered, "dead letter", "not chosen by the filter"},
		{result.Replayed, "dead letter", "already replayed"},
		{result.Duplicates, "dead letter", "already discarded, or a duplicate of a discarded one"},
		{result.Accepted, "dead letter", "the group accepted the record later"},
		{result.Unreadable, "record", "not a dead letter, or written by a newer ackproxy"},
	} {
		if left.count > 0 {
			fmt.Fprintf(out, "Skipped %s: %s.\n", english.Count(left.count, left.noun), left.cause)
		}
	}
}
