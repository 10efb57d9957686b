// Package render turns record histories, audit events and the status of proxies into text and JSON. Start with PrintStory and NewEventWriter.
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
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// teller writes one story as text.
type teller struct {
	of      *story.Story
	look    term.Theme
	columns int // width of the terminal; 0 means no line breaks
	text    strings.Builder
	day     string         // date of the previous row
	hear    func(Sentence) // if set, it receives the sentences, and no text is written
	cluster []string       // see PrintStory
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

// row writes a sentence with its time. A zero time means the time of the previous row.
func (t *teller) row(at time.Time, s term.Style, lead, rest string) {
	if t.hear != nil {
		t.hear(Sentence{at, s == term.Red || s == term.Alarm, lead, rest})
		return
	}
	when := ""
	if !at.IsZero() {
		if day := at.Local().Format(time.DateOnly); day != t.day {
			t.day = day
			t.text.WriteString(t.look.Paint(term.Dim, day) + "\n")
		}
		when = at.Local().Format("15:04:05.000")
	}
	t.text.WriteString(t.look.Paint(term.Dim, when) + strings.Repeat(" ", indent-len(when)))
	t.sentence(indent, s, lead, rest)
}

// sentence writes text from column from on, and breaks lines that do not fit the terminal.
func (t *teller) sentence(from int, s term.Style, lead, rest string) {
	at := from + utf8.RuneCountInString(lead)
	t.text.WriteString(t.look.Paint(s, lead))
	for i, word := range strings.Fields(rest) {
		n := utf8.RuneCountInString(word)
		switch {
		case at == from || i == 0 && rest[0] != ' ':
		case t.columns > 0 && at+1+n > t.columns:
			t.text.WriteString("\n" + strings.Repeat(" ", from))
			at = from
		default:
			t.text.WriteByte(' ')
			at++
		}
		t.text.WriteString(word)
		at += n
	}
	t.text.WriteByte('\n')
}

// story returns the whole story: the state, what happened, what comes next, and what the log lacks.
func (t *teller) story() string {
	s := t.of
	r := &t.of.Record
	topic := r.Topic
	if topic == "" {
		topic = r.TopicID
	}
	t.limits(s.Limits, s.Proxies)
	title := fmt.Sprintf("%s/%d/%d", term.Visible(topic), r.Partition, r.Offset)
	t.text.WriteString(t.look.Paint(term.Bold, title) + " in group " + term.Visible(r.Group) + ": " + t.look.Paint(stateWords[s.State].style, Headline(s)) + "\n")
	t.sentence(0, term.Plain, "", summary(s))
	t.text.WriteByte('\n')
	t.timeline(s)
	t.text.WriteByte('\n')
	t.sentence(0, term.Plain, "", Next(s))
	if s.State == story.DeadLettered && s.DeadLetter.State != event.LetterExisting {
		t.letterCommand()
	}
	for i, l := range s.Gaps {
		if i == 0 {
			t.text.WriteString("\n" + t.look.Paint(term.Yellow, "Not in the log:") + "\n")
		}
		t.text.WriteString("  ")
		t.sentence(2, term.Plain, "", Lack(l))
	}
	if len(s.Proxies) > 0 {
		t.text.WriteByte('\n')
		t.sentence(0, term.Plain, "", Coverage(s.Proxies))
	}
	return t.text.String()
}

// Lack describes a gap in the log.
func Lack(l coverage.Gap) string {
	text := term.Visible(l.What)
	if l.Proxy != "" && !strings.Contains(l.What, " of "+l.Proxy) {
		text += " (proxy " + term.Visible(l.Proxy) + ")"
	}
	return text + span(l)
}

func span(l coverage.Gap) string {
	switch {
	case l.From.IsZero() && l.To.IsZero():
		return ""
	case l.From.IsZero():
		return ", before " + moment(l.To)
	case l.To.IsZero():
		return ", from " + moment(l.From) + " on"
	case moment(l.From) == moment(l.To):
		return ", at " + moment(l.From)
	}
	return ", between " + moment(l.From) + " and " + moment(l.To)
}

// summary returns the story in one sentence.
func summary(s *story.Story) string {
	first := s.Events[0].At()
	last := s.Events[len(s.Events)-1].At()
	n := len(s.Deliveries)
	times := fmt.Sprintf("Delivered %d times", n)
	if s.Last.Count > n {
		times = fmt.Sprintf("Delivered %d times; the log has %d of them", s.Last.Count, n)
	} else if n < 3 {
		times = []string{"", "Delivered once", "Delivered twice"}[n]
	}
	text := times + ", to " + recipients(s.Deliveries) + within(first, last)
	if s.ByClock {
		text += ". Delivery counts do not tell the order, so the clocks of the proxies were used"
	}
	return text + "."
}

// list joins names: "a, b and c".
func list(names []string) string {
	if n := len(names) - 1; n > 0 {
		return strings.Join(names[:n], ", ") + " and " + names[n]
	}
	return strings.Join(names, "")
}

// timeline writes the deliveries in their order, each with its steps. A member can still acknowledge a record when the
// next member already has it: such a step comes later.
func (t *teller) timeline(s *story.Story) {
	var waiting []entry
	for _, stretch := range s.FoldedDeliveries() {
		if stretch.Omitted {
			omitted := OmittedDeliveries(stretch.Items)
			t.row(omitted.At, term.Bold, omitted.Lead, omitted.Rest)
			continue
		}
		for i, d := range stretch.Items {
			t.delivery(d)
			waiting = append(waiting, entriesOf(d)...)
			slices.SortStableFunc(waiting, func(a, b entry) int { return a.steps[0].At.Compare(b.steps[0].At) })
			var next *story.Delivery
			if i+1 < len(stretch.Items) {
				next = stretch.Items[i+1]
			}
			for len(waiting) > 0 && !comesAfter(&waiting[0].steps[0], d, next) {
				t.entry(waiting[0])
				waiting = waiting[1:]
			}
		}
	}
}

// comesAfter reports whether a step is shown after next, the delivery that follows d. The clocks of two proxies may differ, so between them it moves only an acknowledgement that came too late.
func comesAfter(step *story.Step, d, next *story.Delivery) bool {
	if next == nil || !next.Began().After(d.Began()) || !step.At.After(next.Began()) {
		return false
	}
	return step.Late || next.To.Origin() == d.To.Origin()
}

// delivery writes which member received the record.
func (t *teller) delivery(d *story.Delivery) {
	lead := "Delivered"
	rest := " to " + who(d.To)
	if d.Count > 0 {
		lead = fmt.Sprintf("Delivery %d", d.Count)
	}
	if len(t.of.Proxies) > 1 {
		rest += " through " + term.Visible(coverage.ProxyOf(d.To.Origin()))
	}
	switch {
	case d.At.IsZero():
		rest += " earlier; the log does not say when"
	case d.Lock > 0:
		rest += ", locked for " + duration(d.Lock)
	}
	t.row(d.Began(), term.Bold, lead, rest+".")
}

// who names a client, with its principal and address.
func who(e *story.Event) string {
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
		return term.Visible(e.Client())
	}
	return term.Visible(e.Client()) + " (" + strings.Join(known, ", ") + ")"
}

// duration formats a time span with about three digits.
func duration(d time.Duration) string {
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

func lasting(ms float64) string { return duration(time.Duration(ms * float64(time.Millisecond))) }

// words turns a name of the log, such as lock_timeout, into words.
func words(name string) string { return strings.ReplaceAll(name, "_", " ") }

// DemoInstance is the name of the proxy of "ackproxy demo" in the audit log.
const DemoInstance = "demo"
