package render

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// eventWriter turns complete lines of the audit log into one readable line for each event.
type eventWriter struct {
	w         io.Writer
	look      term.Theme
	columns   int  // width of the terminal; 0 means that lines are not cut
	showGroup bool // whether to show the group
	Proxy     bool // whether to show the proxy
	// EmptyFetches says whether to show the counts of fetches without records.
	EmptyFetches bool
	// Focus, if set, chooses the ranges of an acknowledgement whose type gets the columns.
	Focus func(event.Range) bool
	// TopicName, if set, names the topic of a line that has only its id. It may return "".
	TopicName  func(id string) string
	firstProxy string // of the first event; once another proxy follows, Proxy is set
	buf        bytes.Buffer
}

// NewEventWriter returns a writer to w, which can be a terminal. group says whether to show the group.
func NewEventWriter(w io.Writer, group bool) *eventWriter {
	return &eventWriter{
		w:         w,
		look:      term.DetectTheme(term.IsTerminal(w), os.Getenv),
		columns:   term.Columns(w),
		showGroup: group,
	}
}

// columnWidths has the widths for the client, the action, the partition and the offsets. Longer text shifts only its
// own
// line, and only until a later column has room to spare.
var columnWidths = [...]int{12, 7, 10, 11}

// Write implements io.Writer. Lines that are not events are written unchanged.
func (w *eventWriter) Write(lines []byte) (int, error) {
	w.buf.Reset()
	for line := range bytes.Lines(lines) {
		if e, err := story.Parse(line); err == nil {
			w.writeEvent(e)
		} else {
			w.buf.WriteString(term.Visible(string(bytes.TrimSuffix(line, []byte("\n")))) + "\n")
		}
	}

	if _, err := w.w.Write(w.buf.Bytes()); err != nil {
		return 0, err
	}
	return len(lines), nil
}

// eventRow is an event as cells, followed by remarks. The most important remark comes first.
type eventRow struct {
	client, action, partition, offsets string
	style                              term.Style // style of action
	remarks                            []remark
	// otherTypes has the further types of an acknowledgement. The broker's response follows them, because it is for
	// all.
	otherTypes []string
}

type remark struct {
	style term.Style
	text  string
}

func (row *eventRow) addRemark(style term.Style, text string) {
	row.remarks = append(row.remarks, remark{style: style, text: text})
}

// IsRoutine reports whether an event is for programs, and tells a person who follows the log nothing.
func IsRoutine(e *story.Event) bool {
	return e.Control != nil && (e.Control.Kind == event.KindDigest || e.Control.Kind == proxystatus.Kind)
}

func (w *eventWriter) writeEvent(e *story.Event) {
	if IsRoutine(e) {
		return
	}
	if e.Requests != nil && e.Requests.ErrorCode == 0 && !w.EmptyFetches {
		return
	}

	row := eventRow{client: term.Visible(e.Client())}
	if e.Target.TopicID != "" {
		topic := e.Target.Topic
		if topic == "" && w.TopicName != nil {
			topic = w.TopicName(e.Target.TopicID)
		}
		if topic == "" {
			topic = e.Target.TopicID
		}
		row.partition = fmt.Sprintf("%s/%d", term.Visible(topic), e.Target.Partition)
	}

	switch e.Type {
	case "share.acquire":
		w.describeAcquire(e, &row)
	case "share.ack":
		w.describeAck(e, &row)
	case "share.lease_lapsed", "share.presumed_archived":
		w.describeEndWithoutAck(e, &row)
	case event.TypeDeadLetter:
		row.action = "kept"
		row.style = term.Yellow
		if len(e.DeadLetters) > 0 && e.DeadLetters[0].State == event.LetterLost { // a line has one report
			row.action = "lost"
			row.style = term.Alarm
		}
		w.describeDeadLetters(e, &row)
	case event.TypeRequests:
		w.describeRequestCounts(e, &row)
	case "audit.control":
		w.describeControlEvent(e, &row)
	case "share.session":
		row.action = "left"
		row.offsets = "session closed"
		w.describeBrokerResult(e, &row)
	default:
		row.action = term.Visible(strings.TrimPrefix(e.Type, "share."))
		w.describeBrokerResult(e, &row)
	}

	if w.showGroup && e.Target.Group != "" {
		row.addRemark(term.Dim, "group "+term.Visible(e.Target.Group))
	}
	proxy := coverage.ProxyOf(e.Origin())
	w.firstProxy = cmp.Or(w.firstProxy, proxy)
	w.Proxy = w.Proxy || (proxy != "" && proxy != w.firstProxy)
	if w.Proxy {
		row.addRemark(term.Dim, "proxy "+term.Visible(proxy))
	}
	w.writeRow(e.At(), &row)
}

// writeRow writes one event. On a terminal, remarks that do not fit are left out, so that each event has one line.
func (w *eventWriter) writeRow(at time.Time, row *eventRow) {
	when := strings.Repeat(" ", 12)
	if !at.IsZero() {
		when = at.Local().Format("15:04:05.000")
	}

	w.buf.WriteString(w.look.Paint(term.Dim, when))
	used := len(when)
	column := used + 2
	for i, c := range []remark{
		{term.Plain, row.client},
		{row.style, row.action},
		{term.Plain, row.partition},
		{term.Plain, row.offsets},
	} {
		if c.text != "" {
			gap := max(column-used, 2)
			w.buf.WriteString(strings.Repeat(" ", gap) + w.look.Paint(c.style, c.text))
			used += gap + utf8.RuneCountInString(c.text)
		}
		column += columnWidths[i] + 2
	}

	before := strings.Repeat(" ", max(column-used, 2))
	for i, r := range row.remarks {
		used += len(before) + utf8.RuneCountInString(r.text)
		if i > 0 && w.columns > 0 && used > w.columns {
			break
		}
		w.buf.WriteString(before + w.look.Paint(r.style, r.text))
		before = ", "
	}
	w.buf.WriteByte('\n')
}

func (w *eventWriter) describeAcquire(e *story.Event, row *eventRow) {
	row.action = "got"
	if len(e.Lease.Ranges) == 0 {
		return
	}

	low := e.Lease.Ranges[0].Count
	high := 0
	for _, r := range e.Lease.Ranges {
		low = min(low, r.Count)
		high = max(high, r.Count)
	}

	row.offsets = w.formatDeliveredOffsets(e.Lease.Ranges)
	text := fmt.Sprintf("delivery count %d", high)
	style := term.Plain

	if low < high {
		text = fmt.Sprintf("delivery counts %d to %d", low, high)
	}
	if high > 1 {
		style = term.Yellow
	}
	row.addRemark(style, text)
}

// describeAck writes the type with the most records into the columns, and other types as remarks.
func (w *eventWriter) describeAck(e *story.Event, row *eventRow) {
	type run struct {
		kind string
		offsetList
	}

	var runs []*run
	for _, r := range e.Ack.Asked {
		if r.Superseded {
			continue
		}
		i := slices.IndexFunc(runs, func(o *run) bool { return o.kind == r.Type })
		if i < 0 {
			i = len(runs)
			runs = append(runs, &run{kind: r.Type})
		}
		runs[i].add(r.First, r.Last)
	}

	slices.SortStableFunc(runs, func(a, b *run) int { return int(min(max(b.records-a.records, -1), 1)) })
	if w.Focus != nil {
		if at := slices.IndexFunc(e.Ack.Asked, w.Focus); at >= 0 {
			if i := slices.IndexFunc(runs, func(r *run) bool { return r.kind == e.Ack.Asked[at].Type }); i > 0 {
				runs = slices.Concat(runs[i:i+1], runs[:i], runs[i+1:])
			}
		}
	}

	for i, r := range runs {
		style, kind := ackTypeLabels[r.kind].style, term.Visible(r.kind)
		if kind == "" {
			style = term.Alarm
			kind = "malformed"
		}
		if i == 0 {
			row.action, row.style, row.offsets = kind, style, r.format(w.look)
		} else {
			row.otherTypes = append(row.otherTypes, kind+" "+r.format(w.look))
		}
	}

	w.describePolicyChanges(e, row)
	w.describeDeadLetters(e, row)
	w.describeBrokerResult(e, row)

	longest := 0.0
	for _, d := range e.Ack.Delivery {
		longest = max(longest, d.HeldMs)
	}

	if longest > 0 {
		row.addRemark(term.Plain, "held "+formatMillis(longest))
	}
}

// describeBrokerResult adds the response of the broker, and the policies that took part.
func (w *eventWriter) describeBrokerResult(e *story.Event, row *eventRow) {
	result := remark{style: term.Plain, text: "ok"}
	switch v := &e.Verdict; {
	case v.State == "refused" && v.ErrorName != "":
		result = remark{style: term.Alarm, text: term.Visible(v.ErrorName)}
	case v.Reason == event.ReasonAlreadySettled:
		result = remark{style: term.Cyan, text: "already settled"}
	case v.State != "accepted":
		result = remark{
			style: term.Alarm,
			text:  "no broker response",
		}
		if v.State != event.VerdictUnknown {
			result.text = term.Visible(underscoresToSpaces(v.State))
		}
		if cause := v.ErrorName + underscoresToSpaces(v.Reason); cause != "" {
			result.text += " (" + term.Visible(cause) + ")"
		}
	}

	if e.Request.Carrier == event.CarrierTransaction && e.Verdict.State == event.VerdictAccepted {
		result = remark{style: term.Yellow, text: "pending in a transaction"}
	}

	// in one remark, so that a narrow terminal cannot cut it off
	if replaced := describeReplacedResponse(e); replaced != "" {
		result = remark{style: term.Alarm, text: replaced + " (broker: " + result.text + ")"}
	} else if isFromBroker(e) {
		result.text = "broker: " + result.text
	}
	if row.otherTypes != nil {
		result.text = "also " + strings.Join(row.otherTypes, ", ") + "; " + result.text
	}

	row.remarks = append([]remark{result}, row.remarks...)
	var names []string
	for _, a := range e.Policy {
		name := term.Visible(a.Name)
		if rule := story.RuleOf(&a); rule != "" {
			name += "/" + term.Visible(rule)
		}
		if a.Action == "dry_run" && name != "" {
			name += " (dry run)"
		}
		if rules := story.DelayingRules(&a); rules != nil {
			name += "/" + term.Visible(strings.Join(rules, ","))
		}
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	if names != nil {
		row.addRemark(term.Cyan, "policy "+strings.Join(names, " "))
	}
}

func isFromBroker(e *story.Event) bool {
	v := &e.Verdict
	return (v.State == event.VerdictAccepted || v.State == event.VerdictRefused) &&
		v.Reason != event.ReasonAlreadySettled
}

// endReasons has the reasons for the end of a delivery whose names in the log say too little.
var endReasons = map[string]string{
	event.ReasonLockTimeout:  "lock expired",
	event.ReasonBrokerClosed: "broker closed the connection",
	event.ReasonReleased:     "released at the delivery limit",
}

func (w *eventWriter) describeEndWithoutAck(e *story.Event, row *eventRow) {
	row.action = "lapsed"
	row.style = term.Red
	if e.Type == "share.presumed_archived" {
		row.action = "presumed archived"
		row.style = term.Alarm
		if source := e.Lease.LimitSource; source == "" || source == event.LimitAssumed {
			row.addRemark(term.Yellow, fmt.Sprintf("if the delivery limit is %d (assumed)", e.Lease.AssumedLimit))
		}
	}

	if len(e.Lease.Ranges) > 0 {
		row.offsets = w.formatDeliveredOffsets(e.Lease.Ranges)
		row.addRemark(term.Plain, cmp.Or(endReasons[e.Lease.Reason], term.Visible(underscoresToSpaces(e.Lease.Reason))))
		row.addRemark(term.Plain, "held "+formatMillis(e.Lease.Ranges[0].HeldMs))
	}
}

func (w *eventWriter) describeRequestCounts(e *story.Event, row *eventRow) {
	r := e.Requests
	if r == nil {
		return
	}

	row.action = "idle"
	row.style = term.Dim
	result := "no records"
	if r.ErrorCode != 0 {
		row.action = "refused"
		row.style = term.Alarm
		result = cmp.Or(term.Visible(r.ErrorName), fmt.Sprint("error ", r.ErrorCode))
	}

	row.addRemark(row.style, result+" for "+english.Count(r.Count, term.Visible(r.API)+" request"))
	if !r.Confirmed {
		row.addRemark(term.Yellow, "client not confirmed as a member")
	}
	if r.ErrorMessage != "" {
		row.addRemark(term.Plain, term.Visible(strings.TrimSuffix(r.ErrorMessage, ".")))
	}
}

// describeControlEvent writes an event about the log itself.
func (w *eventWriter) describeControlEvent(e *story.Event, row *eventRow) {
	row.client = "ackproxy"
	row.style = term.Dim
	if e.Control == nil {
		return
	}

	row.action = term.Visible(e.Control.Kind)
	switch e.Control.Kind {
	case event.KindRules:
		row.addRemark(term.Plain, "active rules: "+cmp.Or(term.Visible(e.Control.Detail), "none"))
	case event.KindLimited, event.KindLimitEnded:
		if e.Control.Limit != nil {
			w.describeFetchLimit(e.Control, row)
		}
	case event.KindUnanswered:
		if f := e.Control.Fetches; f != nil {
			row.addRemark(term.Plain,
				fmt.Sprintf("no response to %s of %s from broker %d", english.Count(f.Count, "fetch"),
					english.Named("group", f.Group), f.BrokerID))
		}
	case event.KindHiddenDelivery:
		if h := e.Control.Hidden; h != nil {
			row.addRemark(term.Plain, fmt.Sprintf("used a delivery attempt of %s/%d/%d to save the start offset of %s",
				term.Visible(h.Topic), h.Partition, h.First, english.Named("group", h.Group)))
		}
	case "suppressed":
		row.addRemark(term.Plain, english.Count(e.Control.LostEvents(), "event")+
			" not logged: a flood of requests that changed nothing")
		row.addRemark(term.Plain, term.Visible(e.Control.Detail))
	case event.KindUnreachable, event.KindReachable:
		row.addRemark(term.Plain, term.Visible(underscoresToSpaces(e.Control.Reason)+" at "+e.Control.Detail))
	case "gap", "skipped", "missed", "coverage":
		row.style = term.Alarm
		if n := e.Control.LostEvents(); n > 0 {
			row.addRemark(term.Plain, english.Count(n, "event")+" lost")
		}
		if e.Control.Reason != "" {
			row.addRemark(term.Plain, term.Visible(underscoresToSpaces(e.Control.Reason)))
		}
	}
}
