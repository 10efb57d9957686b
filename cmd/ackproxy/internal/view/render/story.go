// Package render turns record histories, audit events and the status of proxies into text and JSON. Start with
// PrintStory and NewEventWriter.
package render

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// storyWriter writes one story as text.
type storyWriter struct {
	story        *story.Story
	look         term.Theme
	columns      int // width of the terminal; 0 means no line breaks
	text         strings.Builder
	day          string         // date of the previous row
	onSentence   func(Sentence) // if set, it receives the sentences, and no text is written
	clusterFlags []string       // see PrintStory
}

// Sentence is one row of a story: a time, and a text whose first words stand out. A zero time means the time of the
// previous sentence.
type Sentence struct {
	At   time.Time `json:"at,omitzero"`
	Bad  bool      `json:"bad"`
	Lead string    `json:"lead"`
	Rest string    `json:"rest"`
}

// indent is the column where sentences begin, after the time.
const indent = len("15:04:05.000  ")

// writeRow writes a sentence with its time. A zero time means the time of the previous row.
func (w *storyWriter) writeRow(at time.Time, style term.Style, lead, rest string) {
	if w.onSentence != nil {
		w.onSentence(Sentence{At: at, Bad: style == term.Red || style == term.Alarm, Lead: lead, Rest: rest})
		return
	}

	when := ""
	if !at.IsZero() {
		if day := at.Local().Format(time.DateOnly); day != w.day {
			w.day = day
			w.text.WriteString(w.look.Paint(term.Dim, day) + "\n")
		}
		when = at.Local().Format("15:04:05.000")
	}

	w.text.WriteString(w.look.Paint(term.Dim, when) + strings.Repeat(" ", indent-len(when)))
	w.writeWrapped(indent, style, lead, rest)
}

// writeWrapped writes text from column from on, and breaks lines that do not fit the terminal.
func (w *storyWriter) writeWrapped(startColumn int, style term.Style, lead, rest string) {
	at := startColumn + utf8.RuneCountInString(lead)
	w.text.WriteString(w.look.Paint(style, lead))
	for i, word := range strings.Fields(rest) {
		n := utf8.RuneCountInString(word)
		switch {
		case at == startColumn || (i == 0 && rest[0] != ' '):
		case w.columns > 0 && at+1+n > w.columns:
			w.text.WriteString("\n" + strings.Repeat(" ", startColumn))
			at = startColumn
		default:
			w.text.WriteByte(' ')
			at++
		}

		w.text.WriteString(word)
		at += n
	}

	w.text.WriteByte('\n')
}

// renderStory returns the whole story: the state, what happened, what comes next, and what the log lacks.
func (w *storyWriter) renderStory() string {
	s := w.story
	r := &w.story.Record
	topic := r.Topic
	if topic == "" {
		topic = r.TopicID
	}

	title := fmt.Sprintf("%s/%d/%d", term.Visible(topic), r.Partition, r.Offset)
	title = w.look.Paint(term.Bold, title) + " in " + english.Named("group", r.Group)
	if s.Job != nil {
		w.writeJob(title)
	}

	w.text.WriteString(title + ": " + w.look.Paint(stateLabels[s.State].style, Headline(s)) + "\n")
	w.writeWrapped(0, term.Plain, "", summarizeStory(s))
	w.text.WriteByte('\n')
	w.writeTimeline(s)
	w.text.WriteByte('\n')
	w.writeWrapped(0, term.Plain, "", DescribeOutlook(s))

	if s.State == story.DeadLettered && s.DeadLetter.State != event.LetterExisting {
		w.writeDLQShowCommand()
	}

	w.writeLimits(s.Limits, s.Proxies)
	for i, gap := range s.Gaps {
		if i == 0 {
			w.text.WriteString("\n" + w.look.Paint(term.Yellow, "Missing from the audit log:") + "\n")
		}
		w.text.WriteString("  ")
		w.writeWrapped(2, term.Plain, "", DescribeGap(gap))
	}

	if len(s.Proxies) > 0 {
		w.text.WriteByte('\n')
		w.writeWrapped(0, term.Plain, "", DescribeCoverage(s.Proxies))
	}
	return w.text.String()
}

// DescribeGap describes a gap in the log.
func DescribeGap(gap coverage.Gap) string {
	text := term.Visible(gap.What)
	if gap.Proxy != "" && !gap.NamesProxy {
		text += " (" + english.Named("proxy", gap.Proxy) + ")"
	}
	return text + gapPeriodClause(gap)
}

func gapPeriodClause(gap coverage.Gap) string {
	switch {
	case gap.From.IsZero() && gap.To.IsZero():
		return ""
	case gap.From.IsZero():
		return ", before " + formatLocalTime(gap.To)
	case gap.To.IsZero():
		return ", from " + formatLocalTime(gap.From) + " on"
	case formatLocalTime(gap.From) == formatLocalTime(gap.To):
		return ", at " + formatLocalTime(gap.From)
	}
	return ", between " + formatLocalTime(gap.From) + " and " + formatLocalTime(gap.To)
}

// summarizeStory returns the story in one sentence.
func summarizeStory(s *story.Story) string {
	first := s.Events[0].At()
	last := s.Events[len(s.Events)-1].At()
	n := len(s.Deliveries)
	if n > 0 && !s.Deliveries[0].At.IsZero() && s.Deliveries[0].At.Before(first) { // only its acknowledgement is logged
		first = s.Deliveries[0].At
	}

	times := fmt.Sprintf("Delivered %d times", n)
	if all := s.Last.Count - len(s.Hidden); all > n {
		times = fmt.Sprintf("Delivered %d times. The audit log has %d of these deliveries", all, n)
	} else if n < 3 {
		times = []string{"", "Delivered once", "Delivered twice"}[n]
	}

	text := times + ", to " + describeRecipients(s.Deliveries)
	if last.After(first) {
		text += ". Its history spans " + formatDuration(last.Sub(first))
	}
	for _, count := range s.Hidden {
		text += fmt.Sprintf(". ackproxy used delivery attempt %d itself, to have the group's start offset saved "+
			"while records were held back", count)
	}
	if s.ByClock {
		text += ". The order below may be wrong if the proxies' clocks differ, because the delivery counts do not show it"
	}
	if hasRepeatedCount(s.Deliveries) {
		text += ". Kafka repeats a delivery count after a leader change, or after a reset of the group's offsets"
	}
	return text + "."
}

func hasRepeatedCount(deliveries []*story.Delivery) bool {
	for i := 1; i < len(deliveries); i++ {
		if count := deliveries[i].Count; count > 0 && count <= deliveries[i-1].Count {
			return true
		}
	}
	return false
}

// writeTimeline writes the deliveries in their order, each with its steps. A member can still acknowledge a record when
// the next member already has it: such a step comes later.
func (w *storyWriter) writeTimeline(s *story.Story) {
	var waiting []timelineEntry
	for _, stretch := range s.FoldedDeliveries() {
		if stretch.Omitted {
			omitted := OmittedDeliveries(stretch.Items)
			w.writeRow(omitted.At, term.Bold, omitted.Lead, omitted.Rest)
			continue
		}

		for i, d := range stretch.Items {
			w.writeDelivery(d)
			waiting = append(waiting, timelineEntries(d)...)
			slices.SortStableFunc(waiting, func(a, b timelineEntry) int { return a.steps[0].At.Compare(b.steps[0].At) })
			var next *story.Delivery
			if i+1 < len(stretch.Items) {
				next = stretch.Items[i+1]
			}
			for len(waiting) > 0 && !belongsAfterNextDelivery(&waiting[0].steps[0], d, next) {
				w.writeEntry(waiting[0])
				waiting = waiting[1:]
			}
		}
	}
}

// belongsAfterNextDelivery reports whether a step is shown after next, the delivery that follows d. The clocks of two
// proxies may differ, so between them it moves only an acknowledgement that came too late.
func belongsAfterNextDelivery(step *story.Step, d, next *story.Delivery) bool {
	if next == nil || !next.Began().After(d.Began()) || !step.At.After(next.Began()) {
		return false
	}
	return step.Late || next.To.Origin() == d.To.Origin()
}

// writeDelivery writes which member received the record.
func (w *storyWriter) writeDelivery(d *story.Delivery) {
	lead := "Delivered"
	rest := " to " + describeClient(d.To)
	if d.Count > 0 {
		lead = fmt.Sprintf("Delivery %d", d.Count)
	}
	if len(w.story.Proxies) > 1 {
		rest += " through " + english.Named("proxy", coverage.ProxyOf(d.To.Origin()))
	}

	switch {
	case d.At.IsZero():
		rest += " earlier; the log does not say when"
	case d.Lock > 0:
		rest += ", locked for " + formatDuration(d.Lock)
	}
	w.writeRow(d.Began(), term.Bold, lead, rest+".")
}

// describeClient names a client, with its principal and address.
func describeClient(e *story.Event) string {
	var known []string
	for _, text := range []string{e.Actor.Principal, e.Actor.Address} {
		if text != "" {
			known = append(known, term.Visible(text))
		}
	}

	if e.Actor.AddressSource == "omitted" {
		known = append(known, "address not logged")
	}
	if known == nil {
		return clientName(e)
	}
	return clientName(e) + " (" + strings.Join(known, ", ") + ")"
}

// formatDuration formats a time span with about three digits.
func formatDuration(d time.Duration) string {
	switch {
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < time.Minute:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", d.Seconds()), ".0") + " s"
	case d < time.Hour:
		return fmt.Sprintf("%d min %d s", int(d.Minutes()), int(d.Seconds())%60)
	}
	return fmt.Sprintf("%d h %d min", int(d.Hours()), int(d.Minutes())%60)
}

func formatMillis(ms float64) string {
	return formatDuration(time.Duration(ms * float64(time.Millisecond)))
}

// underscoresToSpaces turns a name of the log, such as lock_timeout, into words.
func underscoresToSpaces(name string) string { return strings.ReplaceAll(name, "_", " ") }

// DemoInstance is the name of the proxy of "ackproxy demo" in the audit log.
const DemoInstance = "demo"
