package report

import (
	"bytes"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/settings"
)

const (
	// defaultPeriod is how far a report on a topic looks back.
	defaultPeriod = time.Hour
	// margin is how much of a topic is read before and after the period. The lines before it say which offsets are
	// transaction markers, and which deliveries were open. A line is stored some time after its event.
	margin = 5 * time.Minute
)

// analysis is a log that has been read.
type analysis struct {
	*findings.Analyzer
	outside      findings.Outside
	since, until time.Time
	first, last  time.Time // of all lines, whatever the period is
	lines        int64
	damaged      int
	groups       map[string]bool // that have deliveries, whatever --group says
	topics       map[string]bool

	parser story.Parser
}

// begin starts an analysis. Ages in --since and --until count back from now.
func (o *options) begin(now time.Time) (*analysis, error) {
	a := &analysis{since: resolve(&o.since, now), until: resolve(&o.until, now), groups: map[string]bool{}, topics: map[string]bool{}}
	options := findings.Options{Group: o.group, Topic: o.topic, KeepRecords: o.records != ""}
	if o.inTopic {
		options.Sink = "kafka:"
		if a.since.IsZero() && a.until.IsZero() {
			a.since = now.Add(-defaultPeriod)
		} else if a.since.IsZero() {
			a.since = a.until.Add(-defaultPeriod)
		}
	}
	if !a.until.IsZero() && !a.since.Before(a.until) {
		return nil, cli.Misused("--since %s is not before --until %s", &o.since, &o.until)
	}
	options.Since = a.since
	options.Until = a.until
	a.Analyzer = findings.New(options)
	return a, nil
}

func ageOf(flag *cli.Since) (age time.Duration, isAge bool) {
	age, err := settings.ParseDuration(flag.String())
	return age, err == nil && age > 0
}

func resolve(flag *cli.Since, now time.Time) time.Time {
	if age, isAge := ageOf(flag); isAge {
		return now.Add(-age)
	}
	return flag.Time
}

func (a *analysis) add(line []byte) {
	e, err := a.parser.Parse(line)
	if err != nil {
		a.damaged++
		return
	}
	a.lines++
	if at := e.At(); !at.IsZero() {
		if a.first.IsZero() || at.Before(a.first) {
			a.first = at
		}
		if at.After(a.last) {
			a.last = at
		}
	}
	if len(e.Lease.Ranges) > 0 {
		remember(a.groups, e.Target.Group)
		remember(a.topics, e.Target.Topic)
	}
	a.Add(e)
}

// remember keeps a few names, for the message about a name that the log does not have.
func remember(names map[string]bool, name string) {
	const most = 1000
	if name != "" && len(names) < most && !names[name] {
		names[strings.Clone(name)] = true // the parser reuses its memory
	}
}

func (a *analysis) noteDamage() {
	if a.damaged > 0 {
		a.outside.Lacks = append(a.outside.Lacks, coverage.DamagedLines(a.damaged))
	}
}

// asksProxy reports whether the log comes from the admin port.
func (o *options) asksProxy(cmd *cobra.Command) bool {
	return !o.inTopic && len(o.in.Files) == 0 && !o.in.Stdin(cmd)
}

func (o *options) read(cmd *cobra.Command) (*analysis, error) {
	if o.inTopic {
		return o.readTopic(cmd)
	}
	_, sinceIsAge := ageOf(&o.since)
	_, untilIsAge := ageOf(&o.until)
	if (sinceIsAge || untilIsAge) && !o.asksProxy(cmd) {
		copied, end, err := o.findEnd(cmd)
		if copied != nil {
			defer copied.Close()
		}
		if err != nil {
			return nil, err
		}
		if copied != nil {
			return o.readSource(cmd, source.Files([]string{"-"}, copied, func(string) {}), end)
		}
		src := source.Files(o.in.Files, nil, func(string) {}) // the first pass has given the warnings
		return o.readSource(cmd, src, end)
	}
	src, err := o.in.Open(cmd)
	if err != nil {
		return nil, err
	}
	return o.readSource(cmd, src, time.Now())
}

// readSource reads a source to its end, and closes it.
func (o *options) readSource(cmd *cobra.Command, src source.Source, now time.Time) (*analysis, error) {
	defer src.Close()
	a, err := o.begin(now)
	if err != nil {
		return nil, err
	}
	progress := newProgress(cmd, "reading")
	defer progress.clear()
	err = source.Each(src, func(b source.Batch) error {
		if b.Missed > 0 {
			a.add(source.SkippedLine(b.Missed))
		}
		for line := range bytes.Lines(b.Lines) {
			a.add(line)
		}
		progress.show(a.lines, len(b.Lines))
		return nil
	})
	a.noteDamage()
	return a, cli.ReadFailed(err)
}

// findEnd reads the log once to find the time of its last line, from which ages count. If a part of the input cannot be
// read again, as a pipe, it returns a copy of all lines. The caller must close that, even with an error.
func (o *options) findEnd(cmd *cobra.Command) (copied io.ReadCloser, end time.Time, err error) {
	src, err := o.in.Open(cmd)
	if err != nil {
		return nil, end, err
	}
	defer src.Close()
	var spool *spool
	if o.in.Stdin(cmd) || slices.ContainsFunc(o.in.Files, isStream) {
		if spool, err = newSpool(); err != nil {
			return nil, end, cli.Failed(err)
		}
		copied = spool
	}
	progress := newProgress(cmd, "looking for the end of the log")
	defer progress.clear()
	lines := int64(0)
	err = source.Each(src, func(b source.Batch) error {
		for line := range bytes.Lines(b.Lines) {
			lines++
			if at := timeOfLine(line); at.After(end) {
				end = at
			}
		}
		progress.show(lines, len(b.Lines))
		if spool == nil {
			return nil
		}
		return spool.write(b.Lines)
	})
	if err == nil && spool != nil {
		err = spool.rewind()
	}
	return copied, end, cli.ReadFailed(err)
}

func isStream(name string) bool {
	info, err := os.Stat(name)
	return name == "-" || err == nil && !info.Mode().IsRegular()
}

// timeOfLine returns the time of a line without parsing it, or zero. Text from clients cannot contain the key, because
// JSON escapes quotes.
func timeOfLine(line []byte) time.Time {
	_, rest, _ := bytes.Cut(line, []byte(`"time":{"`))
	_, rest, _ = bytes.Cut(rest, []byte(`":"`))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	var at time.Time
	if at.UnmarshalText(text) != nil {
		return time.Time{}
	}
	return at
}

func (o *options) readTopic(cmd *cobra.Command) (*analysis, error) {
	a, err := o.begin(time.Now())
	if err != nil {
		return nil, err
	}
	topic, _, err := o.from.Open(cmd)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	var until time.Time
	if !a.until.IsZero() {
		until = a.until.Add(margin)
	}
	stop := cli.ShowProgress(cmd, topic)
	read, err := topic.Lines(cli.ContextOf(cmd), a.since.Add(-margin), until, a.add)
	stop()
	if err != nil {
		return nil, cli.ReadFailed(err)
	}
	for _, note := range read.Notes {
		cli.Warn(cmd)(note)
	}
	a.noteDamage()
	// The brokers' clock may differ from that of the proxies, which would make fresh locks look expired.
	if read.End.Sub(a.last) > time.Minute {
		a.outside.Now = read.End
	}
	if read.Expired.After(a.since) {
		a.outside.Lacks = append(a.outside.Lacks, coverage.ExpiredLines(read.Expired))
	}
	if !read.End.IsZero() {
		a.outside.Silent = map[string]time.Time{}
	}
	for _, s := range read.Silent {
		if o.group == "" || len(s.Groups) == 0 || slices.Contains(s.Groups, o.group) {
			a.outside.Silent[s.Stream] = s.Heard
		}
	}
	return a, nil
}
