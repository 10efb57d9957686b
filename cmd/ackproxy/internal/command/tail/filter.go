package tail

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

var (
	ackTypes   = []string{"accept", "release", "reject", "renew", "gap"}
	eventTypes = []string{"acquire", "ack", "lease_lapsed", "presumed_archived", "dead_letter", "requests", "summary",
		"session", "undecodable", "policy.action", "admin.request", "audit.control"}
	verdicts = []string{"accepted", "refused", "unknown", "not_sent"}
	// printedTypes has the types for the words that tail prints.
	printedTypes = map[string]string{
		"got":    "acquire",
		"lapsed": "lease_lapsed",
		"kept":   "dead_letter",
		"left":   "session",
	}
)

// eventFilter chooses events. Empty texts and -1 match everything.
type eventFilter struct {
	group, topic, client, proxy, kind, verdict string
	partition                                  int32
	offset                                     int64
	since, until                               cli.Since

	topics *topicMatcher // set by normalizeAndValidate; nil without a topic
}

func (f *eventFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.group, "group", "", "show only the share group `NAME`")
	cmd.Flags().StringVar(&f.topic, "topic", "", "show only the topic with this `NAME` or id")
	cmd.Flags().Int32Var(&f.partition, "partition", -1, "show only the partition `N`")
	cmd.Flags().Int64Var(&f.offset, "offset", -1, "show only events about the offset `N`")

	for _, name := range []string{"partition", "offset"} {
		cmd.Flags().Lookup(name).DefValue = "0" // hides the default in the help: -1 would look like a valid offset
	}

	cmd.Flags().StringVar(&f.client, "client", "", "show only the client `ID`")
	cmd.Flags().StringVar(&f.proxy, "proxy", "", "show only the proxy with the host name or pod name `NAME`")
	cmd.Flags().Var(&f.since, "since", "start with all events since this age or time")
	cmd.Flags().Var(&f.until, "until", "show no events after this age or time, and end there")
	cmd.Flags().StringVar(&f.kind, "type", "",
		"show only this `TYPE` of event (acquire, ack, lease_lapsed, ...) or acknowledgement (accept, release, reject, renew, gap)")
	cmd.Flags().StringVar(&f.verdict, "verdict", "",
		"show only acknowledgements with this `VERDICT` of the broker: "+strings.Join(verdicts, ", "))
}

// normalizeAndValidate refuses unknown types and verdicts.
func (f *eventFilter) normalizeAndValidate() error {
	f.kind = strings.TrimPrefix(f.kind, "share.")
	f.kind = cmp.Or(printedTypes[f.kind], f.kind)
	if kinds := append(slices.Clone(ackTypes), eventTypes...); f.kind != "" && !slices.Contains(kinds, f.kind) {
		return cli.UsageErrorf("--type %s: write %s", term.Visible(f.kind), strings.Join(kinds, ", "))
	}
	if f.verdict != "" && !slices.Contains(verdicts, f.verdict) {
		return cli.UsageErrorf("--verdict %s: write %s", term.Visible(f.verdict), strings.Join(verdicts, ", "))
	}
	if !f.until.Time.IsZero() && f.until.Time.Before(f.since.Time) {
		return cli.UsageErrorf("--until is before --since")
	}
	if f.topic != "" {
		f.topics = newTopicMatcher(f.topic)
	}

	return nil
}

// hasConditions reports whether the filter leaves out any events.
func (f *eventFilter) hasConditions() bool { return *f != eventFilter{partition: -1, offset: -1} }

// mayMatchUnparsed rules out most lines that do not match, much faster than they can be parsed.
func (f *eventFilter) mayMatchUnparsed(line []byte) bool {
	if f.topics != nil && !f.topics.mayMatch(line) {
		return false
	}

	for _, text := range [...]string{f.group, f.proxy, f.kind, f.verdict} {
		if text != "" && !strings.ContainsFunc(text, mayBeEscaped) && !bytes.Contains(line, []byte(text)) {
			return false
		}
	}

	if f.since.Time.IsZero() && f.until.Time.IsZero() {
		return true
	}

	scanned := auditline.Scan(line)
	at, ok := scanned.Time()
	return !ok || f.inPeriod(at)
}

// mayBeEscaped reports whether some writer of JSON escapes a character.
func mayBeEscaped(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"\/<>&'=+`, r) }

// inPeriod is true for the zero time, which a note about skipped lines has.
func (f *eventFilter) inPeriod(at time.Time) bool {
	return at.IsZero() || (!at.Before(f.since.Time) && (f.until.Time.IsZero() || !at.After(f.until.Time)))
}

// matchLine reports whether a line matches. The error says that it is damaged. With buffer, f.topics keeps a line that
// matches unless its topic turns out to be another.
func (f *eventFilter) matchLine(line []byte, bufferIfTopicUnknown bool) (isMatch bool, err error) {
	if !f.mayMatchUnparsed(line) {
		return false, nil
	}
	e, err := story.Parse(line)
	if err != nil || !f.matchesIgnoringTopic(e) {
		return false, err
	}
	return f.topics == nil || f.topics.matchOrBuffer(e, line, bufferIfTopicUnknown), nil
}

// matchesIgnoringTopic reports whether an event matches, apart from its topic. Offset and type must match the same
// range.
func (f *eventFilter) matchesIgnoringTopic(e *story.Event) bool {
	if render.IsRoutine(e) && f.kind != event.TypeControl {
		return false
	}
	if e.Requests != nil && e.Requests.ErrorCode == 0 && f.kind != "requests" {
		return false
	}

	t := &e.Target
	group := t.Group
	if e.Control != nil && e.Control.Limit != nil {
		group = e.Control.Limit.Group
	}

	return (f.group == "" || group == f.group) &&
		(f.partition < 0 || (t.TopicID != "" && t.Partition == f.partition)) &&
		(f.client == "" || e.Client() == f.client) &&
		(f.proxy == "" || coverage.ProxyOf(e.Origin()) == f.proxy) &&
		f.inPeriod(e.At()) &&
		(f.verdict == "" || e.Verdict.State == f.verdict) &&
		f.matchesTypeAndOffset(e)
}

// isRequestedAckRange reports whether a range of an acknowledgement is what the user has asked for.
func (f *eventFilter) isRequestedAckRange(r event.Range) bool {
	byType := slices.Contains(ackTypes, f.kind)
	if (byType && r.Type != f.kind) || r.Superseded {
		return false
	}
	if f.offset < 0 {
		return byType || (f.kind == "dead_letter" && r.Type == event.AckReject)
	}
	return int64(r.First) <= f.offset && f.offset <= int64(r.Last)
}

func (f *eventFilter) matchesTypeAndOffset(e *story.Event) bool {
	kind := f.kind
	if kind == "dead_letter" { // most dead letters are named in the event of their acknowledgement
		hasDeadLetters := len(e.DeadLetters) > 0 || e.Type == event.TypeDeadLetter
		return (f.offset < 0 && hasDeadLetters) || e.DeadLetter(f.offset) != nil
	}

	if slices.Contains(eventTypes, kind) {
		if strings.TrimPrefix(e.Type, "share.") != kind {
			return false
		}
		kind = ""
	}
	if kind == "" && f.offset < 0 {
		return true
	}

	has := func(first, last event.Offset) bool {
		return f.offset < 0 || (int64(first) <= f.offset && f.offset <= int64(last))
	}
	return (kind == "" && e.Type == event.TypeDeadLetter && e.DeadLetter(f.offset) != nil) ||
		slices.ContainsFunc(e.Ack.Asked, func(r event.Range) bool {
			return (kind == "" || r.Type == kind) && has(r.First, r.Last)
		}) ||
		(kind == "" && slices.ContainsFunc(e.Lease.Ranges, func(s event.Delivery) bool { return has(s.First, s.Last) }))
}
