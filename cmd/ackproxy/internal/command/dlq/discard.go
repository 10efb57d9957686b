package dlq

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"slices"
	"strings"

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
		Long: `Record in the topic ackproxy-redrive.history that the matching dead letters need no replay, for
example because you have repaired their records by hand. The command deletes nothing, and commits no
offsets. It needs --filter or --all. Start with --dry-run, or with "dlq show" and the same filters.
The text output names the first ten source records, as TOPIC/PARTITION/OFFSET.

A discard applies to a source record in one group. So it also covers duplicates of the dead letter,
and "dlq redrive" with --reread or --records. Another group's dead letter of the record is still
replayed. To replay discarded dead letters after all, add --include discarded to "dlq redrive".
A redrive that is already running ignores the discard.
The history also records your user name and --note, which "dlq show" and "explain" print.

Exit codes:
  0  the matching dead letters are discarded, or none matches
  1  matching dead letters wait in the spool of -c, no record was a dead letter, or the
     command could not finish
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
		"filter by the keys and headers in this source `TOPIC` if dead letters lack them")
	cmd.Flags().StringVar(&o.Note, "note", "", "why they need no replay: one line of `TEXT`, at most 500 bytes")
	cmd.Flags().BoolVar(&all, "all", false, "discard all dead letters that the topic has now")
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
		return runThenFailIfSpooled(cmd, location, chosen, func() error { return runDiscard(cmd, format, o) })
	}
	return cmd
}

// filterWithoutPayloadTerms returns a filter for the dead letters that may match, whatever their unknown key and
// headers are.
func filterWithoutPayloadTerms(terms []string) redrive.Filter {
	needsPayload := func(term string) bool {
		return strings.HasPrefix(term, "key") || strings.HasPrefix(term, "header.")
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
	result, err := redrive.Discard(ctx, o)
	count.finishLine()

	if format == cli.FormatJSON {
		err = cmp.Or(err, cli.WriteJSON(cmd.OutOrStdout(), result))
	} else if err == nil || result.Read > 0 {
		printDiscardResult(cmd.OutOrStdout(), result, named)
	}

	switch {
	case err != nil:
		return exitErrorWithAdvice(cmd, err, ": run the command again to continue")
	case result.Read > 0 && result.Unreadable == result.Read:
		return noDeadLettersError(cmd, o.Topic)
	case result.Unchecked > 0:
		o.Warn(fmt.Sprintf("dead letters that lack the filter's key or header are not discarded, although they may match: %d "+
			"(add --reread with their source topic, or choose them by partition and offset)", result.Unchecked))
	case result.Filtered > 0 && result.Discarded+result.Duplicates == 0:
		o.Warn("the filters match none of these dead letters")
	}
	return nil
}

func printDiscardResult(out io.Writer, result redrive.DiscardResult, named []redrive.Replay) {
	verb := "discarded"
	if result.DryRun {
		verb = "would be discarded"
	}
	fmt.Fprintf(out, "%s: %s read, %d %s\n", result.Topic, english.Count(result.Read, "record"), result.Discarded, verb)
	for _, discard := range named {
		fmt.Fprintf(out, "  %s for group %s\n",
			formatSourceRecord(discard.Topic, discard.Partition, discard.Offset), visibleOrDash(discard.DiscardedFor))
	}
	printCountIfPositive(out, result.Discarded-int64(len(named)), "more "+verb)
	printCountIfPositive(out, result.Filtered, "not chosen by the filter")
	printCountIfPositive(out, result.Duplicates, "already covered by a discard of the same record and group")
	printCountIfPositive(out, result.Unreadable,
		"skipped: "+english.OneOrMany(result.Unreadable, "not a dead letter", "not dead letters")+
			", or written by a newer ackproxy")
}
