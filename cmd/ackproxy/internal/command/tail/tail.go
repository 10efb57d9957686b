// Package tail is the command "ackproxy tail".
package tail

import (
	"bytes"
	"io"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/auditlog/kafkalog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// New returns the command.
func New() *cobra.Command {
	var format cli.OutputFormat
	var admin string
	var lines int
	f := &eventFilter{partition: -1, offset: -1}
	cmd := &cobra.Command{
		Use:   "tail [FILE]",
		Short: "Follow the audit log",
		Long: `Follow the audit log of the proxy on this machine, one line for each event. With a FILE, follow
that audit file, also across log rotation. With - or piped input, read standard input; lines that
are not from an audit log are skipped.

` + cli.FromHelp + `

Each line shows the time, the client, what it did with which offsets, and the broker's answer.
Use -o json to see every field. Times are local; set TZ=UTC to see UTC.

Exit status:
  0  the log has ended
  1  the log could not be read
  2  the command line is wrong`,
		Example: `  ackproxy tail --group orders --verdict refused
  ackproxy tail --topic orders --partition 3 --type reject -o json
  ackproxy tail --from kafka://localhost:9092/ackproxy.audit
  kubectl logs -f -l app=billing -c ackproxy | ackproxy tail`,
		Args: cobra.MaximumNArgs(1),
	}
	f.flags(cmd)
	cmd.Flags().IntVarP(&lines, "lines", "n", 10, "start with the last `N` events")
	cli.AddAdminFlag(cmd, &admin)
	from := cli.AddFromFlags(cmd)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.check(); err != nil {
			return err
		}
		if lines < 0 {
			return cli.Misused("--lines: write 0 or more")
		}
		in := cli.LogInput{Files: args, Admin: admin, Follow: true}
		log, err := open(cmd, in, from, lines)
		if err != nil {
			return err
		}
		defer log.Close()
		t := &tail{source: log, filter: f, lines: lines, out: cmd.OutOrStdout(), caughtUp: from.URL == "" && in.Stdin(cmd)} // a pipe does not say where its backlog ends
		if format == cli.FormatText {
			events := render.NewEventWriter(cmd.OutOrStdout(), f.group == "")
			t.out, events.Proxy = events, from.URL != ""
		}
		return cli.ReadFailed(auditlog.Each(log, t.print))
	}
	return cmd
}

func open(cmd *cobra.Command, in cli.LogInput, from *cli.From, lines int) (auditlog.Source, error) {
	if given, err := from.Given(cmd, in); err != nil {
		return nil, err
	} else if !given {
		return in.Open(cmd)
	}
	topic, _, err := from.Open(cmd)
	if err != nil {
		return nil, err
	}
	options := kafkalog.FollowOptions{Backlog: int64(max(lines, kafkalog.RecentRecords)), Warn: cli.Warn(cmd)}
	return topicSource{topic.Follow(cli.ContextOf(cmd), options), topic}, nil
}

// topicSource closes its topic, too.
type topicSource struct {
	auditlog.Source
	topic *kafkalog.Topic
}

// Close implements auditlog.Source.
func (s topicSource) Close() error {
	defer s.topic.Close()
	return s.Source.Close()
}

// tail prints the events of a log that match a filter.
type tail struct {
	source   auditlog.Source
	filter   *eventFilter
	lines    int // how many old events to print
	out      io.Writer
	caughtUp bool     // the old events are printed
	pending  [][]byte // lines to print
}

// print prints the matching lines of a batch. Of the backlog, it prints only the last ones.
func (t *tail) print(b auditlog.Batch) error {
	if b.Missed > 0 {
		b.Lines = append(auditlog.SkippedLine(b.Missed), b.Lines...)
	}
	damaged := 0
	for line := range bytes.Lines(b.Lines) {
		if e, err := story.Parse(line); err != nil {
			damaged++
		} else if t.filter.chooses(e) {
			t.pending = append(t.pending, bytes.Clone(line))
		}
	}
	auditlog.ReportDamaged(t.source, damaged)
	if !t.caughtUp {
		t.pending = t.pending[max(0, len(t.pending)-t.lines):]
	}
	if t.caughtUp = t.caughtUp || b.CaughtUp; !t.caughtUp || len(t.pending) == 0 {
		return nil
	}
	_, err := t.out.Write(bytes.Join(t.pending, nil))
	t.pending = nil
	return err
}
