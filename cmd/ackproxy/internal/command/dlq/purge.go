package dlq

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

var (
	errNotConfirmed = errors.New("nothing was deleted")
	errCannotAsk    = errors.New("nothing was deleted, because there is no terminal to ask on (add --yes)")
)

func newPurgeCmd() *cobra.Command {
	var flags dlqFlags
	var o redrive.PurgeOptions
	var run purgeRun
	var terms, topics []string
	cmd := &cobra.Command{
		Use:   "purge",
		Short: "Delete replayed, discarded and accepted dead letters for good",
		Long: `Delete the dead letters that are replayed, discarded or accepted. With --filter, delete only those
that match. The command shows what it will do, and asks first. It cannot be undone.

Open, unconfirmed and scheduled dead letters stay. The past rounds of a job are deleted like replayed
dead letters. To erase a customer, run "dlq discard" and then this command, with the same filter.

Kafka can delete records only from the start of a partition. So the command first copies the dead
letters that stay to the end of their partition. You can interrupt it, and run it again.
It needs Write and Delete on the topic, which "ackproxy acls --role operator --purge" grants.

Exit codes:
  0  the matching dead letters that are replayed, discarded or accepted are deleted, or there are none
  1  some of them may remain in the topic, or on the proxy's disk (checked only with -c), or the
     command was refused or could not finish
  2  the configuration or the command line is wrong` + clusterHelp + filterHelp,
		Example: `  ackproxy dlq purge -c ackproxy.yaml --topic dlq.orders
  ackproxy dlq purge -c ackproxy.yaml --topic dlq.orders --filter key=customer-17 --dry-run
  ackproxy dlq purge -c ackproxy.yaml --topic dlq.orders --filter older=30d --yes`,
		Args: cobra.NoArgs,
	}

	flags.addToCommand(cmd)
	run.format.Flag(cmd)
	addFilterFlag(cmd, &terms)
	cmd.Flags().StringArrayVar(&topics, "topic", nil, "dead-letter `TOPIC` to purge")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be deleted")
	cmd.Flags().BoolVar(&run.isConfirmed, "yes", false, "do not ask")
	addIgnoreGroupsFlag(cmd, &o.IgnoreGroups, &o.IgnoredGroups,
		"purge even if groups read the topic, and so get the moved dead letters again")
	cmd.Flags().BoolVar(&o.MoveOtherRecords, "move-other-records", false,
		"purge even if the topic has records that are not dead letters; they are moved, not deleted")
	cmd.Flags().BoolVar(&o.Rewrite, "rewrite", false,
		"deleted dead letters can stay in the brokers' segment files; copy the remaining ones again, so that Kafka "+
			"drops those files. First purge without this flag: the output says if and when you need it")

	cmd.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if o.Topic, err = requireSingleTopic(cmd, topics); err != nil {
			return err
		}
		if o.Filter, err = redrive.ParseFilter(terms); err != nil {
			return cli.UsageErrorf("%w", err)
		}

		location, err := flags.resolveLocation(cmd)
		if err != nil {
			return err
		}
		o.Client = withQuotaWarning(cmd, location.opts)
		o.ConfiguredLimit = location.limits

		run.cmd = cmd
		chosen := spoolSelection{cluster: flags.cluster, topic: o.Topic, filter: o.Filter, withoutPayload: o.Filter}
		chosen.deletes = true
		return runThenFailIfUnseen(cmd, location, chosen, func() error { return run.purge(o) })
	}
	return cmd
}

// purgeRun is one run of the command.
type purgeRun struct {
	cmd          *cobra.Command
	format       cli.OutputFormat
	isConfirmed  bool
	hasShownPlan bool
}

func (r *purgeRun) purge(o redrive.PurgeOptions) error {
	ctx, stop := signal.NotifyContext(r.cmd.Context(), stopSignals()...)
	defer stop()

	progress := newProgressLine(r.cmd, "records read:")
	warn := newWarningPrinter(r.cmd)
	o.Progress = progress.update
	o.Warn = func(text string) {
		progress.hide()
		warn(text)
	}
	o.Confirm = func(plan redrive.PurgeResult) error {
		progress.hide()
		return r.confirm(ctx, plan)
	}
	result, err := redrive.Purge(ctx, o)
	progress.hide()

	switch out := r.cmd.OutOrStdout(); {
	case r.format == cli.FormatJSON:
		err = cmp.Or(err, cli.WriteJSON(out, result))
	case err != nil:
	case r.hasShownPlan:
		printPurgeDone(out, result)
	default:
		printPurgePlan(out, r.cmd, result)
	}

	if err != nil {
		return r.explainError(err)
	}
	matching := result.Deleted + result.MatchingNotClosed + result.Kept.OnlyPayload + result.Kept.HigherCount
	if matching == 0 && r.cmd.Flags().Changed("filter") && !o.Rewrite {
		warn("the filter matches no dead letter")
	}
	return explainUndeletedLetters(result)
}

// confirm shows the plan, and asks unless the command has --yes.
func (r *purgeRun) confirm(ctx context.Context, plan redrive.PurgeResult) error {
	r.hasShownPlan = true
	if r.format != cli.FormatJSON {
		printPurgePlan(r.cmd.OutOrStdout(), r.cmd, plan)
	} else if !r.isConfirmed {
		printPurgePlan(r.cmd.ErrOrStderr(), r.cmd, plan)
	}
	if r.isConfirmed {
		return nil
	}

	// A job's input may never end, and a script's may be the rest of the script.
	if file, isFile := r.cmd.InOrStdin().(*os.File); isFile && !term.IsTerminal(file) {
		return errCannotAsk
	}

	r.cmd.PrintErr("\nThis cannot be undone. Type \"yes\" to go on: ")
	answer := make(chan string, 1)
	go func() { // a read cannot be interrupted
		line, _ := bufio.NewReader(r.cmd.InOrStdin()).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()

	select {
	case <-ctx.Done():
		r.cmd.PrintErrln()
	case line := <-answer:
		if strings.EqualFold(line, "yes") {
			return nil
		}
	}
	return errNotConfirmed
}

func (r *purgeRun) explainError(err error) error {
	_, isRefused := errors.AsType[*redrive.PurgeRefusedError](err)
	switch {
	case errors.Is(err, errCannotAsk):
		return cli.UsageErrorf("%w", err)
	case errors.Is(err, redrive.ErrPurgeDenied):
		return cli.Failed(fmt.Errorf("%w\nGrant the operator role with --purge (see %s), or add --command-config with "+
			"the file of a user who has it", err, suggest.Command("acls", "-h")))
	case isRefused, errors.Is(err, errNotConfirmed):
		return cli.Failed(err)
	}
	return exitErrorWithAdvice(r.cmd, err, ": no open dead letter is lost, so run the command again")
}

// explainUndeletedLetters returns an error if the topic still has dead letters that the user has asked to delete.
func explainUndeletedLetters(result redrive.PurgeResult) error {
	var causes []error
	if n := result.Kept.OnlyPayload + result.Kept.HigherCount; n > 0 {
		causes = append(causes, fmt.Errorf("%s cannot be deleted yet: first replay or discard the open and unconfirmed "+
			"dead letters that need %s", english.Count(n, "dead letter"), english.OneOrMany(n, "it", "them")))
	}
	if n := result.Unchecked; n > 0 {
		causes = append(causes, fmt.Errorf("%s not checked, for lack of the filter's key or header. To delete %s too, "+
			"purge without that filter, or with --filter payload!=full",
			english.Count(n, "dead letter")+english.OneOrMany(n, " was", " were"), english.OneOrMany(n, "it", "them")))
	}
	if n := result.BehindTransaction; n > 0 {
		causes = append(causes, fmt.Errorf("an open transaction in the topic hides up to %s, and the moved dead letters "+
			"too: run the command again when it has ended", english.Count(n, "record")))
	}
	if n := result.Arrived; n > 0 {
		causes = append(causes, fmt.Errorf("%s that should be deleted arrived during the purge, as from another purge: "+
			"run the command again", english.Count(n, "dead letter")))
	}

	if causes == nil || result.DryRun {
		return nil
	}
	return cli.Failed(errors.Join(causes...))
}
