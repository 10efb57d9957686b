// Package tail is the command "ackproxy tail", which follows the audit log. Start with the types tail and eventFilter.
package tail

import (
	"bytes"
	"context"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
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

tail starts with the last -n events that match, or with all since --since. Of piped input, it shows
all that match. --since and --until go by the times of the events. With --until, tail ends when that
time has passed; if it has passed already, piped input is read to its end.

Each line shows the time, the client, what it did with which offsets, and the broker's response.
Use -o json to see every field. Times are local; set TZ=UTC to see UTC.

Exit codes:
  0  the log has ended, or --until has passed
  1  the log could not be read
  2  the command line is wrong`,
		Example: `  ackproxy tail --group orders --verdict refused
  ackproxy tail --topic orders --partition 3 --type reject -o json
  ackproxy tail --from kafka://localhost:9092/ackproxy.audit
  ackproxy tail --from kafka://localhost:9092/ackproxy.audit --proxy billing-7d9f --since 2h --until 1h
  kubectl logs -f -l app=billing -c ackproxy | ackproxy tail`,
		Args: cobra.MaximumNArgs(1),
	}

	f.addFlags(cmd)
	cmd.Flags().IntVarP(&lines, "lines", "n", 10, "start with the last `N` events that match")
	cli.AddAdminFlag(cmd, &admin)
	from := cli.AddFromFlags(cmd)
	format.Flag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.normalizeAndValidate(); err != nil {
			return err
		}
		if lines < 0 {
			return cli.UsageErrorf("--lines: write 0 or more")
		}
		if !f.since.Time.IsZero() && !cmd.Flags().Changed("lines") {
			lines = allEvents
		}

		in := cli.LogInput{
			Files:     args,
			Admin:     admin,
			Follow:    true,
			FromStart: f.hasConditions() || (cmd.Flags().Changed("lines") && lines > 0),
		}

		inTopic, err := from.Given(cmd, in)
		if err != nil {
			return err
		}

		t := &tail{filter: f, backlogEvents: lines, out: cmd.OutOrStdout(), warn: cli.Warn(cmd)}
		if format == cli.FormatText {
			events := render.NewEventWriter(cmd.OutOrStdout(), f.group == "")
			events.Proxy = inTopic
			events.Focus = f.isRequestedAckRange
			events.EmptyFetches = true // the filter decides
			if f.topics != nil {
				events.TopicName = f.topics.wantedNameForID
			}
			t.out = events
		}
		defer t.warnOfUnnamedTopics() // a pipe has no end of its backlog

		if inTopic {
			return t.followTopic(cmd, from)
		}
		return t.followLog(cmd, in)
	}
	return cmd
}

// allEvents is the number of old events if there is no limit.
const allEvents = -1

func (t *tail) followTopic(cmd *cobra.Command, from *cli.From) error {
	cli.KeepWaitingForBrokers(cmd)
	topic, _, err := from.Open(cmd)
	if err != nil {
		return err
	}
	defer topic.Close()

	matches := func(line []byte) bool {
		chosen, _ := t.filter.matchLine(line, false)
		return chosen
	}

	stopProgress := cli.ShowProgress(cmd, topic)
	defer stopProgress()

	warn := func(text string) {
		stopProgress()
		cli.Warn(cmd)(text)
	}

	selection := &kafkalog.Selection{Match: matches, Last: t.backlogEvents, Since: t.filter.since.Time}
	if topics := t.filter.topics; topics != nil {
		selection.Revised = topics.takeLateMatchFlag
		topics.lookUpID = func() string { return lookUpTopicID(cli.ContextOf(cmd), topic, topics.wanted) }
	}

	t.source = topic.Follow(cli.ContextOf(cmd), kafkalog.FollowOptions{
		Select: selection,
		Until:  t.filter.until.Time,
		Warn:   warn,
	})
	defer t.source.Close()

	t.caughtUp = true // the follower has chosen the old events
	return cli.ReadFailed(source.Each(t.source, func(b source.Batch) error {
		stopProgress()
		return t.printMatchingEvents(b)
	}))
}

// lookUpTopicID returns the id of a topic, if the cluster of the audit topic has it and tells it. Otherwise it returns
// "".
func lookUpTopicID(ctx context.Context, audit *kafkalog.Topic, name string) string {
	ctx, cancel := failover.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	found, err := kafkaclient.Topic(ctx, audit.Client(), name)
	if err != nil {
		return ""
	}
	return codec.UUID(found.TopicID).String()
}

// followLog follows a file, a pipe or a running proxy.
func (t *tail) followLog(cmd *cobra.Command, in cli.LogInput) (err error) {
	// An event is written a moment after it happened.
	const writeDelay = 2 * time.Second
	ctx, cancel := context.WithCancel(cli.ContextOf(cmd))
	defer cancel()

	cmd.SetContext(ctx)
	in.RequiresEvents = true
	t.source, err = in.Open(cmd)
	if err != nil {
		return err
	}

	until := t.filter.until.Time
	passed := make(chan struct{})
	awaitUntil := func() {
		if !until.IsZero() {
			time.AfterFunc(time.Until(until.Add(writeDelay)), func() { close(passed) })
		}
	}
	if in.UsesStdin(cmd) { // a pipe does not say where its backlog ends
		t.caughtUp = true
		if until.After(time.Now()) {
			awaitUntil()
		}
	}

	t.onCaughtUp = func() { t.warnIfOlderEventsMissing(cmd, in) }

	// A read from a pipe cannot be interrupted, so it gets a goroutine that may be left behind.
	var printing sync.Mutex
	ended := make(chan error, 1)
	go func() {
		defer t.source.Close()
		ended <- source.Each(t.source, func(b source.Batch) error {
			printing.Lock()
			defer printing.Unlock()
			if ctx.Err() != nil {
				return nil
			}
			if b.CaughtUp && !t.caughtUp {
				defer awaitUntil()
			}
			return t.printMatchingEvents(b)
		})
	}()

	select {
	case err := <-ended:
		return cli.ReadFailed(err)
	case <-passed:
		printing.Lock()
		defer printing.Unlock()
		cancel()
		return nil
	}
}

// tail prints the events of a log that match a filter.
type tail struct {
	source        source.Source
	filter        *eventFilter
	backlogEvents int // how many old events to print, or allEvents
	out           io.Writer
	caughtUp      bool     // the old events are printed
	pending       [][]byte // lines to print

	logStart   *logStart // nil: no line was read yet
	onCaughtUp func()    // called before the old events are printed

	warn        func(text string)
	warnUnnamed sync.Once
}

// warnOfUnnamedTopics says, once, that --topic has left out lines whose topic nobody has named.
func (t *tail) warnOfUnnamedTopics() {
	if t.filter.topics == nil {
		return
	}
	if text := t.filter.topics.skippedEventsWarning(); text != "" {
		t.warnUnnamed.Do(func() { t.warn(text) })
	}
}

// printMatchingEvents prints the matching lines of a batch. Of the backlog, it prints only the last ones.
func (t *tail) printMatchingEvents(b source.Batch) error {
	if b.Missed > 0 {
		b.Lines = append(source.SkippedLine(b.Missed), b.Lines...)
	}

	damaged := 0
	for line := range bytes.Lines(b.Lines) {
		if t.logStart == nil {
			t.logStart = parseLogStart(line)
		}

		chosen, err := t.filter.matchLine(line, true)
		if err != nil {
			damaged++
		}
		if t.filter.topics != nil {
			t.pending = append(t.pending, t.filter.topics.takeLateMatches()...)
		}
		if chosen {
			t.pending = append(t.pending, bytes.Clone(line))
		}
	}

	source.ReportDamaged(t.source, damaged)
	limited := !t.caughtUp && t.backlogEvents != allEvents
	if limited {
		t.pending = t.pending[max(0, len(t.pending)-t.backlogEvents):]
	}
	if b.CaughtUp && !t.caughtUp {
		t.caughtUp = true
		t.onCaughtUp()
	}
	if b.CaughtUp {
		t.warnOfUnnamedTopics()
	}
	if (limited && !t.caughtUp) || len(t.pending) == 0 {
		return nil
	}

	_, err := t.out.Write(bytes.Join(t.pending, nil))
	t.pending = nil
	return err
}
