// Package explain is the command "ackproxy explain".
package explain

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// New returns the command.
func New() *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "explain TOPIC/PARTITION/OFFSET [FILE...]",
		Short: "Show what happened to one record",
		Long: `Show what happened to one record in each share group that received it: which consumers had it,
how they acknowledged it, what the broker answered, what the policies did, and what comes next.

Without a FILE, explain asks the proxy on this machine for its recent events. To look further
back, name the audit files, in any order. They may be compressed with gzip or zstd. FILE can be -
for standard input. Lines that are not from an audit log are skipped.

A record can go to a member behind another proxy, so give explain the logs of all proxies of the
group. It names the proxies that it has read, the gaps in their logs, and what it has assumed.

` + cli.FromHelp + `

With --key, --trace or --header, write only TOPIC. explain then searches that topic with your own
login, and tells the story of each record that meets all conditions.

TOPIC is the name or the id of a topic. The form orders-3@1048 works, too. Times are local; set
TZ=UTC to see UTC.

Exit status:
  0  the record was found
  1  the log has nothing about the record, or could not be read
  2  the command line is wrong`,
		Example: `  ackproxy explain orders/3/1048
  ackproxy explain orders/3/1048 --group billing /var/log/ackproxy/audit.jsonl*
  ackproxy explain orders/3/1048 --from kafka://localhost:9092/ackproxy.audit
  ackproxy explain orders --key order-4711 --since 2h --from kafka://localhost:9092/ackproxy.audit
  kubectl logs -l app=billing -c ackproxy --tail=-1 | ackproxy explain orders/3/1048 -o json`,
		Args: cobra.MinimumNArgs(1),
		RunE: o.run,
	}
	cmd.Flags().StringVar(&o.group, "group", "", "show only the share group `NAME`")
	cli.AddAdminFlag(cmd, &o.in.Admin)
	o.from = cli.AddFromFlags(cmd)
	o.search.flags(cmd)
	o.format.Flag(cmd)
	return cmd
}

type options struct {
	in     cli.LogInput
	from   *cli.From
	search search
	group  string
	format cli.OutputFormat
}

func (o *options) run(cmd *cobra.Command, args []string) error {
	o.in.Files = args[1:]
	inTopic, err := o.from.Given(cmd, o.in)
	if err != nil {
		return err
	}
	records, topicID, err := o.records(cmd, args[0])
	if err != nil {
		return err
	}
	var answers []answer
	if inTopic {
		answers, err = askTopic(cmd, o.from, records, o.group)
	} else {
		answers, err = askLog(cmd, o.in, records, o.group)
	}
	if err != nil {
		return err
	}
	var stories []*story.Story
	for i, a := range answers {
		a.stories = slices.DeleteFunc(a.stories, func(s *story.Story) bool { return topicID != "" && s.Record.TopicID != topicID })
		if stories = append(stories, a.stories...); len(a.stories) == 0 {
			err = errors.Join(err, cmp.Or(a.err, fmt.Errorf("%w about %s: the log has only another topic of this name", render.ErrNothingKnown, records[i])))
		}
	}
	if len(stories) == 0 {
		return cli.Failed(err)
	} else if err != nil {
		cmd.PrintErrln(err)
	}
	return render.PrintStories(cmd.OutOrStdout(), stories, o.format == cli.FormatJSON)
}

// records returns the records to explain. After a search, it also returns the id of their topic.
func (o *options) records(cmd *cobra.Command, arg string) (records []auditlog.Record, topicID string, err error) {
	conditions, err := o.search.conditions(cmd)
	if err != nil {
		return nil, "", err
	} else if conditions != nil {
		return o.search.run(cmd, o.from, arg, conditions)
	}
	record, err := auditlog.ParseRecord(arg)
	if err != nil {
		return nil, "", cli.Misused("%s: %w", term.Visible(arg), err)
	}
	return []auditlog.Record{record}, "", nil
}
