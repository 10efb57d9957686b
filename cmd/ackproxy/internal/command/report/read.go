package report

import (
	"bytes"
	"cmp"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

const (
	// defaultPeriod is how far a report on a topic, or on the files of a running proxy, looks back.
	defaultPeriod = time.Hour
	// margin is how much of a topic is read before and after the period. The events before it say which offsets are transaction markers, and which deliveries were open. An event is stored some time after it happened.
	margin = 5 * time.Minute
	// largeLog is the size of text from which files, too, are parsed only from margin before the period.
	largeLog = 64 << 20
	// usualCompression is how much larger the text of a compressed file is.
	usualCompression = 25
)

// analysis is a log that has been read.
type analysis struct {
	*findings.Analyzer
	outside      ledger.ExternalFacts
	since, until time.Time
	first, last  time.Time // the times of the first and last event, whatever the period is
	lines        int64
	damaged      int
	groups       map[string]bool // the groups that have deliveries, whatever --group says
	topics       map[string]bool
	selection    selection
}

// begin starts an analysis. Ages in --since and --until count back from now.
func (o *options) begin(now time.Time) (*analysis, error) {
	a := &analysis{since: resolve(&o.since, now), until: resolve(&o.until, now), groups: map[string]bool{}, topics: map[string]bool{}}
	options := ledger.Options{Group: o.group, Topic: o.topic, KeepRecords: o.records != "", Replays: o.replays}
	if o.inTopic {
		options.Sink = "kafka:"
		options.SentBefore = time.Now().Add(-time.Minute)
	}
	if o.inTopic || o.readsProxyFiles() {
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
	a.selection = selection{group: o.group, topic: o.topic, until: a.until}
	if !a.since.IsZero() && o.hasLargeFiles() {
		a.selection.from = a.since.Add(-margin)
	}
	return a, nil
}

// silence returns a warning if a log that should reach to the present ends long before. Only the brokers can tell a quiet
// queue from dead consumers.
func (a *analysis) silence(now time.Time) string {
	age := now.Sub(a.last)
	isStale := !a.last.IsZero() && micros.FromDuration(age) >= ledger.HistoricAfter
	if !isStale || !a.until.IsZero() || a.outside.Brokers != nil {
		return ""
	}
	return "The log has had no event for " + findings.Duration(age) + ", and this report ends there. The queue is empty, or the consumers have stopped: --upstream tells which."
}

func (o *options) readsProxyFiles() bool { return o.in.Running != nil && o.in.Running.Files != nil }

func (o *options) hasLargeFiles() bool {
	names := o.in.Files
	if o.readsProxyFiles() {
		names = o.in.Running.Files
	}
	var text int64
	for _, name := range names {
		info, err := os.Stat(name)
		switch {
		case err != nil: // reading reports it
		case strings.HasSuffix(name, ".zst"), strings.HasSuffix(name, ".gz"):
			text += usualCompression * info.Size()
		default:
			text += info.Size()
		}
	}
	return text > largeLog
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

func (a *analysis) add(line *parsedLine) {
	if line.damaged {
		a.damaged++
		return
	}
	e := line.event
	if e == nil {
		a.count(line.skipped.At)
		remember(a.groups, line.group)
		remember(a.topics, line.topic)
		a.Skip(&line.skipped)
		return
	}
	a.count(e.At())
	if len(e.Lease.Ranges) > 0 {
		remember(a.groups, e.Target.Group)
		remember(a.topics, e.Target.Topic)
	}
	a.Add(e)
}

func (a *analysis) count(at time.Time) {
	a.lines++
	if !at.IsZero() && (a.first.IsZero() || at.Before(a.first)) {
		a.first = at
	}
	if at.After(a.last) {
		a.last = at
	}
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
	if err := o.in.AskProxy(cmd); err != nil {
		return nil, err
	}
	_, sinceIsAge := ageOf(&o.since)
	_, untilIsAge := ageOf(&o.until)
	if (sinceIsAge || untilIsAge) && !o.asksProxy(cmd) {
		var damaged []coverage.Gap
		copied, end, err := o.findEnd(cmd, func(file string) { damaged = append(damaged, coverage.DamagedFile(file)) })
		if copied != nil {
			defer copied.Close()
		}
		if err != nil {
			return nil, err
		}
		a, err := o.begin(end)
		if err != nil {
			return nil, err
		}
		if copied != nil {
			a.outside.Lacks = damaged
			return a, a.read(cmd, source.Files([]string{"-"}, copied, func(string) {})) // the first pass has given the warnings
		}
		return a, o.readInput(cmd, a)
	}
	a, err := o.begin(time.Now())
	if err != nil {
		return nil, err
	}
	o.noteShortMemory(a)
	return a, o.readInput(cmd, a)
}

// noteShortMemory keeps the last seconds of a busy proxy from passing for the period.
func (o *options) noteShortMemory(a *analysis) {
	r := o.in.Running
	hasOnlyRecentEvents := r != nil && r.Files == nil && !r.FromStart
	if !hasOnlyRecentEvents || r.First.Before(cmp.Or(a.since, time.Now().Add(-defaultPeriod))) {
		return
	}
	a.outside.Forgotten = "The proxy's memory has only its latest events. Only its files or its topic can tell whether records were lost before."
}

func (o *options) readInput(cmd *cobra.Command, a *analysis) error {
	in := o.in
	in.Since = a.selection.from
	src, err := in.Open(cmd)
	if err != nil {
		return err
	}
	return a.read(cmd, src)
}

// read reads a source to its end, and closes it.
func (a *analysis) read(cmd *cobra.Command, src source.Source) error {
	defer src.Close()
	progress := newProgress(cmd, "reading")
	defer progress.clear()
	parsing := startPipeline(a.selection, a.add)
	lines := int64(0)
	err := source.Each(src, func(b source.Batch) error {
		if b.Missed > 0 {
			parsing.add(source.SkippedLine(b.Missed))
		}
		if b.Damaged != "" {
			a.outside.Lacks = append(a.outside.Lacks, coverage.DamagedFile(b.Damaged))
		}
		parsing.add(b.Lines)
		lines += int64(bytes.Count(b.Lines, []byte("\n")))
		progress.show(lines, len(b.Lines))
		return nil
	})
	parsing.finish()
	a.noteDamage()
	return cli.ReadFailed(err)
}

// findEnd reads the log once to find the time of its last event, from which ages count. If a part of the input cannot be read again, as a pipe, it returns a copy of all lines. The caller must close that, even with an error.
func (o *options) findEnd(cmd *cobra.Command, damaged func(file string)) (copied io.ReadCloser, end time.Time, err error) {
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
	} else {
		src = source.FilesSince(o.in.Files, nil, source.EndOfLog, func(string) {}) // the second pass gives the warnings
		defer src.Close()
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
		if b.Damaged != "" { // the copy does not show it
			damaged(b.Damaged)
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
	parsing := startPipeline(a.selection, a.add)
	read, err := topic.Lines(cli.ContextOf(cmd), a.since.Add(-margin), until, parsing.add)
	parsing.finish()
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
	if read.Offline != "" {
		a.outside.Lacks = append(a.outside.Lacks, coverage.OfflineEvents(read.Offline, time.Now()))
	}
	if read.Expired.After(a.since) {
		a.outside.Lacks = append(a.outside.Lacks, coverage.ExpiredEvents(read.Expired))
	}
	if read.RunsErr != nil {
		a.outside.Unread = "Silent proxies may not be noticed: " + read.RunsErr.Error() + ". Choose a shorter time."
	}
	if !read.End.IsZero() || len(read.Silent) > 0 {
		a.outside.Silent = map[string]time.Time{}
	}
	if others := a.noteSilent(&read); others != nil {
		cli.Warn(cmd)("silent, and not known to serve this group: " + term.Few(others, 5) + ". The checks do not cover anything that the group has done there since")
	}
	return a, nil
}

// silentAt returns the killed runs that nobody had replaced at the end of a past period. The event that reports such a kill comes after the period.
func silentAt(until time.Time, killed []kafkalog.Killed) (silent []kafkalog.Silent) {
	for _, k := range killed {
		if !until.IsZero() && k.Heard.Before(until) && k.Replaced.After(until) {
			silent = append(silent, k.Silent)
		}
	}
	return silent
}

// noteSilent passes on the unresponsive proxies that may concern the selected group. A heartbeat names only the groups that have had deliveries in its run, and not those that were paused or idle. The proxy's events show these. It returns the other unresponsive proxies.
func (a *analysis) noteSilent(read *kafkalog.Coverage) (others []string) {
	group := a.selection.group
	a.outside.SilentGroups = map[string][]string{}
	for _, s := range slices.Concat(read.Silent, silentAt(a.until, read.Killed)) {
		heartbeatMatches := group == "" || len(s.Groups) == 0 || slices.Contains(s.Groups, group)
		if heartbeatMatches || a.MayHaveServed(coverage.ProxyOf(s.Stream), group) {
			a.outside.Silent[s.Stream] = s.Heard
			a.outside.SilentGroups[s.Stream] = s.Groups
		} else {
			others = append(others, coverage.ProxyOf(s.Stream))
		}
	}
	slices.Sort(others)
	return slices.Compact(others)
}
