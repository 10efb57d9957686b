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
	// margin is how much of a topic is read before and after the period. The events before it say which offsets are
	// transaction markers, and which deliveries were open. An event is stored some time after it happened.
	margin = 5 * time.Minute
	// largeLog is the size of text from which files, too, are parsed only from margin before the period.
	largeLog = 64 << 20
	// usualCompression is how much larger the text of a compressed file is.
	usualCompression = 25
)

// analysis is a log that has been read.
type analysis struct {
	*findings.Analyzer
	external     ledger.ExternalFacts
	since, until time.Time
	first, last  time.Time // the times of the first and last event, whatever the period is
	eventCount   int64
	damaged      int
	groups       map[string]bool // the groups that have deliveries, whatever --group says
	topics       map[string]bool
	selection    selection
}

// newAnalysis starts an analysis. Ages in --since and --until count back from now.
func (o *options) newAnalysis(now time.Time) (*analysis, error) {
	a := &analysis{
		since:  resolveTimeFlag(&o.since, now),
		until:  resolveTimeFlag(&o.until, now),
		groups: map[string]bool{},
		topics: map[string]bool{},
	}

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
		return nil, cli.UsageErrorf("--since %s is not before --until %s", &o.since, &o.until)
	}

	options.Panics = o.panics
	options.IgnoredStreams = o.ignoredStreams
	options.Since = a.since
	options.Until = a.until
	a.Analyzer = findings.New(options)

	a.selection = selection{group: o.group, topic: o.topic, until: a.until}
	if !a.since.IsZero() && o.hasLargeFiles() {
		a.selection.from = a.since.Add(-margin)
	}
	return a, nil
}

// staleLogWarning returns a warning if a log that should reach to the present ends long before. Only the brokers can
// tell a quiet queue from dead consumers.
func (a *analysis) staleLogWarning(now time.Time) string {
	age := now.Sub(a.last)
	isStale := !a.last.IsZero() && micros.FromDuration(age) >= ledger.HistoricAfter
	if !isStale || !a.until.IsZero() || a.external.Brokers != nil {
		return ""
	}
	return "The audit log has had no event for " + findings.FormatDuration(age) +
		", and this report ends there. Either the queue is empty, or the consumers have stopped. " +
		"To find out which, add --upstream HOST:PORT."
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

func parseAgeFlag(flag *cli.Since) (age time.Duration, isAge bool) {
	age, err := settings.ParseDuration(flag.String())
	return age, err == nil && age > 0
}

func resolveTimeFlag(flag *cli.Since, now time.Time) time.Time {
	if age, isAge := parseAgeFlag(flag); isAge {
		return now.Add(-age)
	}
	return flag.Time
}

func (a *analysis) addParsedLine(line *parsedLine) {
	if line.damaged {
		a.damaged++
		return
	}

	e := line.event
	if e == nil {
		a.countEventAt(line.skipped.At)
		addNameUpToLimit(a.groups, line.group)
		addNameUpToLimit(a.topics, line.topic)
		a.Skip(&line.skipped)
		return
	}

	a.countEventAt(e.At())
	if len(e.Lease.Ranges) > 0 {
		addNameUpToLimit(a.groups, e.Target.Group)
		addNameUpToLimit(a.topics, e.Target.Topic)
	}
	a.Add(e)
}

func (a *analysis) countEventAt(at time.Time) {
	a.eventCount++
	if !at.IsZero() && (a.first.IsZero() || at.Before(a.first)) {
		a.first = at
	}
	if at.After(a.last) {
		a.last = at
	}
}

// addNameUpToLimit keeps a few names, for the message about a name that the log does not have.
func addNameUpToLimit(names map[string]bool, name string) {
	const limit = 1000
	if name != "" && len(names) < limit && !names[name] {
		names[strings.Clone(name)] = true // the parser reuses its memory
	}
}

func (a *analysis) addGapForDamagedLines() {
	if a.damaged > 0 {
		a.external.Lacks = append(a.external.Lacks, coverage.DamagedLines(a.damaged))
	}
}

// readsFromAdminPort reports whether the log comes from the admin port.
func (o *options) readsFromAdminPort(cmd *cobra.Command) bool {
	return !o.inTopic && len(o.in.Files) == 0 && !o.in.UsesStdin(cmd)
}

func (o *options) analyzeLog(cmd *cobra.Command) (*analysis, error) {
	if o.inTopic {
		return o.analyzeAuditTopic(cmd)
	}
	if err := o.in.QueryProxy(cmd); err != nil {
		return nil, err
	}

	_, sinceIsAge := parseAgeFlag(&o.since)
	_, untilIsAge := parseAgeFlag(&o.until)
	if (sinceIsAge || untilIsAge) && !o.readsFromAdminPort(cmd) {
		var damaged []coverage.Gap
		copied, end, err := o.findLogEndTime(cmd, func(file string) {
			damaged = append(damaged, coverage.DamagedFile(file))
		})
		if copied != nil {
			defer copied.Close()
		}
		if err != nil {
			return nil, err
		}

		a, err := o.newAnalysis(end)
		if err != nil {
			return nil, err
		}
		if copied != nil {
			a.external.Lacks = damaged
			// the first pass has given the warnings
			return a, a.readAndCloseSource(cmd, source.Files([]string{"-"}, copied, func(string) {}))
		}
		return a, o.readInput(cmd, a)
	}

	a, err := o.newAnalysis(time.Now())
	if err != nil {
		return nil, err
	}

	o.markIfProxyBufferMissesPeriod(a)
	return a, o.readInput(cmd, a)
}

// markIfProxyBufferMissesPeriod keeps the last seconds of a busy proxy from passing for the period.
func (o *options) markIfProxyBufferMissesPeriod(a *analysis) {
	r := o.in.Running
	hasOnlyRecentEvents := r != nil && r.Files == nil && !r.FromStart
	if !hasOnlyRecentEvents || r.First.Before(cmp.Or(a.since, time.Now().Add(-defaultPeriod))) {
		return
	}
	a.external.Forgotten = "The proxy's memory has only its latest events. Only its audit files or the audit topic " +
		"can tell whether records were lost earlier."
}

func (o *options) readInput(cmd *cobra.Command, a *analysis) error {
	in := o.in
	in.Since = a.selection.from
	src, err := in.Open(cmd)
	if err != nil {
		return err
	}
	// An acknowledgement of many ranges does not name all their deliveries, so these must be read first.
	return a.readAndCloseSource(cmd, source.InOrderOfTime(src))
}

// readAndCloseSource reads a source to its end, and closes it.
func (a *analysis) readAndCloseSource(cmd *cobra.Command, src source.Source) error {
	defer src.Close()
	progress := newProgress(cmd, "reading")
	defer progress.clearLine()

	parsing := startPipeline(a.selection, a.addParsedLine)
	lines := int64(0)
	err := source.Each(src, func(b source.Batch) error {
		if b.Missed > 0 {
			parsing.addLines(source.SkippedLine(b.Missed))
		}
		if b.Damaged != "" {
			a.external.Lacks = append(a.external.Lacks, coverage.DamagedFile(b.Damaged))
		}
		parsing.addLines(b.Lines)
		lines += int64(bytes.Count(b.Lines, []byte("\n")))
		progress.printIfDue(lines, len(b.Lines))
		return nil
	})

	parsing.flushAndWait()
	a.addGapForDamagedLines()
	return cli.ReadFailed(err)
}

// findLogEndTime reads the log once to find the time of its last event, from which ages count. If a part of the input
// cannot be read again, as a pipe, it returns a copy of all lines. The caller must close that, even with an error.
func (o *options) findLogEndTime(
	cmd *cobra.Command,
	damaged func(file string),
) (copied io.ReadCloser, end time.Time, err error) {
	src, err := o.in.Open(cmd)
	if err != nil {
		return nil, end, err
	}
	defer src.Close()

	var spool *tempLogCopy
	if o.in.UsesStdin(cmd) || slices.ContainsFunc(o.in.Files, isStdinOrPipe) {
		if spool, err = newTempLogCopy(); err != nil {
			return nil, end, cli.Failed(err)
		}
		copied = spool
		src = source.InOrderOfTime(src)
	} else {
		src = source.FilesSince(o.in.Files, nil, source.EndOfLog, func(string) {}) // the second pass gives the warnings
		defer src.Close()
	}

	progress := newProgress(cmd, "looking for the end of the log")
	defer progress.clearLine()

	lines := int64(0)
	err = source.Each(src, func(b source.Batch) error {
		for line := range bytes.Lines(b.Lines) {
			lines++
			if at := scanEventTime(line); at.After(end) {
				end = at
			}
		}

		progress.printIfDue(lines, len(b.Lines))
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

func isStdinOrPipe(name string) bool {
	info, err := os.Stat(name)
	return name == "-" || (err == nil && !info.Mode().IsRegular())
}

// scanEventTime returns the time of a line without parsing it, or zero. Text from clients cannot contain the key,
// because JSON escapes quotes.
func scanEventTime(line []byte) time.Time {
	_, rest, _ := bytes.Cut(line, []byte(`"time":{"`))
	_, rest, _ = bytes.Cut(rest, []byte(`":"`))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	var at time.Time
	if at.UnmarshalText(text) != nil {
		return time.Time{}
	}
	return at
}

func (o *options) analyzeAuditTopic(cmd *cobra.Command) (*analysis, error) {
	a, err := o.newAnalysis(time.Now())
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
	parsing := startPipeline(a.selection, a.addParsedLine)
	read, err := topic.Lines(cli.ContextOf(cmd), a.since.Add(-margin), until, parsing.addLines)
	parsing.flushAndWait()
	stop()

	if err != nil {
		return nil, cli.ReadFailed(err)
	}

	for _, note := range read.Notes {
		cli.Warn(cmd)(note)
	}

	a.addGapForDamagedLines()
	// The brokers' clock may differ from the clock of the proxies, which would make fresh locks look expired.
	if read.End.Sub(a.last) > time.Minute {
		a.external.Now = read.End
	}
	if read.Offline != "" {
		a.external.Lacks = append(a.external.Lacks, coverage.OfflineEvents(read.Offline, time.Now()))
	}
	if read.Expired.After(a.since) {
		a.external.Lacks = append(a.external.Lacks, coverage.ExpiredEvents(read.Expired))
	}
	if read.RunsErr != nil {
		a.external.Unread = "Silent proxies may not be noticed: " + read.RunsErr.Error() + ". Select a shorter period."
	}

	if !read.End.IsZero() || len(read.Silent) > 0 {
		a.external.Silent = map[string]time.Time{}
	}
	if others := a.recordUnresponsiveProxies(&read); others != nil {
		cli.Warn(cmd)("silent, and not known to serve this group: " + term.JoinFirst(others, 5) +
			". The checks do not cover anything that the group has done there since")
	}
	return a, nil
}

// killedAndUnreplacedAt returns the killed runs that nobody had replaced at the end of a past period. The event that
// reports such a kill comes after the period.
func killedAndUnreplacedAt(until time.Time, killed []kafkalog.Killed) (silent []kafkalog.Silent) {
	for _, k := range killed {
		if !until.IsZero() && k.Heard.Before(until) && k.Replaced.After(until) {
			silent = append(silent, k.Silent)
		}
	}
	return silent
}

// recordUnresponsiveProxies passes on the unresponsive proxies that may concern the selected group. A heartbeat names
// only the groups that have had deliveries in its run, and not those that were paused or idle. The proxy's events show
// these. It returns the other unresponsive proxies.
func (a *analysis) recordUnresponsiveProxies(read *kafkalog.Coverage) (others []string) {
	group := a.selection.group
	a.external.SilentGroups = map[string][]string{}
	for _, s := range slices.Concat(read.Silent, killedAndUnreplacedAt(a.until, read.Killed)) {
		if a.Options.IgnoredStreams[s.Stream] {
			continue
		}

		heartbeatMatches := group == "" || len(s.Groups) == 0 || slices.Contains(s.Groups, group)
		if heartbeatMatches || a.MayHaveServed(coverage.ProxyOf(s.Stream), group) {
			a.external.Silent[s.Stream] = s.Heard
			a.external.SilentGroups[s.Stream] = s.Groups
		} else {
			others = append(others, coverage.ProxyOf(s.Stream))
		}
	}

	slices.Sort(others)
	return slices.Compact(others)
}
