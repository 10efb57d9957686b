// Package explain is the command "ackproxy explain", which shows what happened to one record. Start with options.run
// and explainer.
package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// New returns the command.
func New() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "explain TOPIC/PARTITION/OFFSET [FILE...]",
		Short: "Show what happened to one record",
		Long: `Show what happened to one record in each share group that received it: which consumers had it,
how they acknowledged it, what the broker responded, what the policies did, and what comes next.

Without a FILE, explain reads the audit files of the proxy on this machine, or else its recent events.
Or name the audit files, in any order. They may be compressed, as with gzip or zstd. FILE can be -
for standard input. Lines that are not from an audit log are skipped.

A record can go to a member behind another proxy, so give explain the logs of all proxies of the
group. It names the proxies that it has read, the gaps in their logs, and what it has assumed.

` + cli.FromHelp + `

With --key, --key-hex, --contains, --trace or --header, write only TOPIC. explain then searches that
topic with your credentials, and shows the key and the history of each record that meets all conditions.
If you may read the dead-letter topics, it also prints the reason in a record's dead letter. If TOPIC
has no match, as after its retention, it searches the dead letters: all of them, or those within --since.

For a group of the partition that has no delivery of the record, explain says why: for example, that
it waits behind a blocked offset. The audit log gives only part of the reason. With a search, -c,
--from, --bootstrap-server or --command-config, explain also queries the brokers for details and
further groups, and for replays of the record. If the record has scheduled retries, explain then
begins with the outcome of its job, and lists the rounds.

TOPIC is the name or the id of a topic. The form orders-3@1048 works, too. Times are local; set
TZ=UTC to see UTC.

Exit codes:
  0  the log has a delivery of the record
  1  the log has none, or could not be read
  2  the command line is wrong`,
		Example: `  ackproxy explain orders/3/1048
  ackproxy explain orders/3/1048 --group billing /var/log/ackproxy/audit.jsonl*
  ackproxy explain orders/3/1048 --from kafka://localhost:9092/ackproxy.audit
  ackproxy explain orders --key order-4711 --since 2h --from kafka://localhost:9092/ackproxy.audit
  ackproxy explain orders --contains 4711 --upstream localhost:9092
  kubectl logs -l app=billing -c ackproxy --tail=-1 | ackproxy explain orders/3/1048 -o json`,
		Args: cobra.MinimumNArgs(1),
		RunE: o.run,
	}

	cmd.Flags().StringVar(&o.group, "group", "", "show only the share group `NAME`")
	cli.AddAdminFlag(cmd, &o.in.Admin)
	o.from = cli.AddFromFlags(cmd)
	o.search.addFlags(cmd)
	o.sourceFile = cli.AddSourceFlags(cmd, "TOPIC")
	o.format.Flag(cmd)
	return cmd
}

type options struct {
	in         cli.LogInput
	from       *cli.From
	sourceFile *string
	search     search
	group      string
	format     cli.OutputFormat
}

func (o *options) run(cmd *cobra.Command, args []string) error {
	o.in.Files = args[1:]
	inTopic, err := o.from.Given(cmd, o.in)
	if err != nil {
		return err
	}
	if err := o.in.UseConfiguredAdmin(cmd, o.from); err != nil {
		return err
	}

	x := &explainer{options: o, cmd: cmd, warned: map[string]bool{}}
	defer x.close()

	subjects, err := x.resolveRecordsToExplain(args[0])
	if err != nil {
		return err
	}

	ctx := cli.ContextOf(cmd)
	var results []*explanation
	if inTopic {
		results, err = x.explainFromAuditTopic(ctx, subjects)
	} else {
		results, err = x.explainFromProxyOrFiles(subjects)
	}
	if err != nil {
		return err
	}

	for _, a := range results {
		if err := x.explainUndeliveredGroups(ctx, a); err != nil {
			return cli.ReadFailed(err)
		}
		x.warnIfNewerThanLastDelivery(ctx, a)
	}

	x.addReplayHistory(ctx, results)
	x.addReasons(ctx, results)
	if o.format == cli.FormatJSON {
		err = x.printJSON(results)
	} else {
		err = x.printText(ctx, results)
	}
	if err != nil {
		return err
	}
	return x.failIfNoneDelivered(results)
}

// resolveRecordsToExplain returns the record that the argument names, or those that a search finds.
func (e *explainer) resolveRecordsToExplain(arg string) ([]recordToExplain, error) {
	conditions, err := e.search.parseConditions(e.cmd)
	if err != nil {
		return nil, err
	}

	if conditions != nil {
		if err := e.search.checkTopicAndMax(arg); err != nil {
			return nil, err
		}
		if err := e.openRecordTopic(arg); err != nil {
			return nil, err
		}
		e.sourceNamed = true
		findByDeadLetters := func() []recordToExplain { return e.findByDeadLetters(arg, conditions) }
		return e.search.findNewestMatches(e.cmd, e.records, conditions, findByDeadLetters)
	}

	record, err := source.ParseRecord(arg)
	if err != nil {
		return nil, cli.UsageErrorf("%s: %w", term.Visible(arg), err)
	}
	if cli.NamesCluster(e.cmd) {
		err = e.openRecordTopic(record.Topic)
	}
	return []recordToExplain{{Record: record}}, err
}

func (e *explainer) explainFromProxyOrFiles(subjects []recordToExplain) ([]*explanation, error) {
	if err := e.in.QueryProxy(e.cmd); err != nil {
		return nil, err
	}
	if scope := e.in.DescribeScope(e.cmd, "").String(); scope != "" {
		e.cmd.PrintErrln(scope)
	}
	return explainFromLog(e.cmd, e.in, subjects, e.group)
}

func (e *explainer) explainFromAuditTopic(
	ctx context.Context,
	subjects []recordToExplain,
) (results []*explanation, err error) {
	topic, _, err := e.from.Open(e.cmd)
	if err != nil {
		return nil, err
	}

	e.topic = &topicLog{topic: topic, group: e.group, warn: e.warnOnce}
	e.stopProgress = cli.ShowProgress(e.cmd, topic)
	defer e.stopProgress()

	for _, s := range subjects {
		a, err := e.topic.explainRecord(ctx, s)
		if err != nil {
			return nil, cli.ReadFailed(err)
		}
		results = append(results, a)
	}
	return results, nil
}

// failIfNoneDelivered reports the records without a delivery, and returns the exit status.
func (e *explainer) failIfNoneDelivered(results []*explanation) (err error) {
	delivered := false
	for _, a := range results {
		switch {
		case len(a.stories) > 0:
			delivered = true
		case len(a.undelivered) > 0 && len(a.log.Streams) > 0: // otherwise the user should hear that the log is empty
			err = errors.Join(err, fmt.Errorf("the log has no delivery of %s", term.Visible(a.Record.String())))
		default:
			err = errors.Join(err,
				cmp.Or(a.err, fmt.Errorf("%w about %s: the log has only another topic of this name",
					render.ErrNothingKnown, a.Record)))
		}
	}

	if !delivered {
		return cli.Failed(errors.Join(err, e.olderEventsHint(err), e.brokerAccessHint(results[0].Topic)))
	}
	if err != nil {
		e.cmd.PrintErrln(err)
	}
	return nil
}

// olderEventsHint says where older events are, if a running proxy was asked and knows nothing.
func (e *explainer) olderEventsHint(err error) error {
	onlyMemory := e.in.Running != nil && e.in.Running.Files == nil
	if !onlyMemory || !errors.Is(err, render.ErrNothingKnown) {
		return nil
	}
	return errors.New("a proxy remembers only its latest events, and none from before a restart: add the audit files to the command, such as audit.jsonl*, or the audit topic with --from")
}

func (e *explainer) close() {
	if e.records != nil {
		e.records.Close()
	}
	if e.topic != nil {
		e.topic.topic.Close()
	}
}
