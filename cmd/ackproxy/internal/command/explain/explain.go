// Package explain is the command "ackproxy explain".
package explain

import (
	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/fleet"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	var group, admin string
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

TOPIC is the name or the id of a topic. The form orders-3@1048 works, too. Times are local; set
TZ=UTC to see UTC.

Exit status:
  0  the record was found
  1  the log has nothing about the record, or could not be read
  2  the command line is wrong`,
		Example: `  ackproxy explain orders/3/1048
  ackproxy explain orders/3/1048 --group billing /var/log/ackproxy/audit.jsonl*
  ackproxy explain orders/3/1048 --from kafka://localhost:9092/ackproxy.audit
  kubectl logs -l app=billing -c ackproxy --tail=-1 | ackproxy explain orders/3/1048 -o json`,
		Args: cobra.MinimumNArgs(1),
	}
	cmd.Flags().StringVar(&group, "group", "", "show only the share group `NAME`")
	cli.AddAdminFlag(cmd, &admin)
	from := cli.AddFromFlags(cmd)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		record, err := auditlog.ParseRecord(args[0])
		if err != nil {
			return cli.Misused("%s: %w", term.Visible(args[0]), err)
		}
		stories, err := find(cmd, cli.LogInput{Files: args[1:], Admin: admin}, from, record, group)
		if err != nil {
			return err
		}
		return render.PrintStories(cmd.OutOrStdout(), stories, format == cli.FormatJSON)
	}
	return cmd
}

// find returns the stories of a record, from the topic or from another log.
func find(cmd *cobra.Command, in cli.LogInput, from *cli.From, record auditlog.Record, group string) ([]*story.Story, error) {
	if given, err := from.Given(cmd, in); err != nil {
		return nil, err
	} else if given {
		topic, _, err := from.Open(cmd)
		if err != nil {
			return nil, err
		}
		defer topic.Close()
		stop := cli.ShowProgress(cmd, topic)
		defer stop()
		stories, err := fleet.Stories(cli.ContextOf(cmd), topic, record, group, func(text string) { stop(); cli.Warn(cmd)(text) })
		return stories, cli.ReadFailed(err)
	}
	log, err := in.Open(cmd)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	found, err := render.Find(log, record)
	if err != nil {
		return nil, cli.ReadFailed(err)
	}
	stories, err := found.Stories(group)
	if err != nil {
		return nil, cli.Failed(err)
	}
	return stories, nil
}
