// Package render turns stories and events into text.
package render

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/story"
)

// Teller writes stories as text.
type Teller struct {
	look    term.Look
	columns int // width of the terminal; 0 means no line breaks
	text    strings.Builder
	day     string         // date of the previous row
	Hear    func(Sentence) // if set, it receives the sentences, and no text is written
}

// Sentence is one row: a time, and a text whose first words have a style. A zero time means the time of the previous
// sentence.
type Sentence struct {
	At         time.Time
	Style      term.Style
	Lead, Rest string
}

// indent is the column where sentences begin, after the time.
const indent = len("15:04:05.000  ")

// row writes a sentence with its time. A zero time means the time of the previous row.
func (t *Teller) row(at time.Time, s term.Style, lead, rest string) {
	if t.Hear != nil {
		t.Hear(Sentence{at, s, lead, rest})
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
func (t *Teller) sentence(from int, s term.Style, lead, rest string) {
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

var StateWords = map[story.State]struct {
	style term.Style
	Text  string
}{
	story.Acquired:     {term.Bold, "a member holds it"},
	story.Accepted:     {term.Green, "accepted"},
	story.Released:     {term.Yellow, "released, will be delivered again"},
	story.Lapsed:       {term.Yellow, "not acknowledged, will be delivered again"},
	story.Rejected:     {term.Red, "rejected"},
	story.DeadLettered: {term.Yellow, "kept as a dead letter"},
	story.Archived:     {term.Alarm, "given up by the broker"},
	story.Unknown:      {term.Alarm, "unknown"},
}

// story returns the whole story: the state, what happened, what comes next, and what the log lacks.
func (t *Teller) story(s *story.Story) string {
	r, state := &s.Record, StateWords[s.State]
	topic := r.Topic
	if topic == "" {
		topic = r.TopicID
	}
	title := fmt.Sprintf("%s/%d/%d", term.Visible(topic), r.Partition, r.Offset)
	t.text.WriteString(t.look.Paint(term.Bold, title) + " in group " + term.Visible(r.Group) + ": " + t.look.Paint(state.style, state.Text) + "\n")
	t.sentence(0, term.Plain, "", summary(s))
	t.text.WriteByte('\n')
	t.timeline(s)
	t.text.WriteByte('\n')
	t.sentence(0, term.Plain, "", Next(s))
	if s.State == story.DeadLettered {
		id := fmt.Sprintf("%s/%s/%d/%d", r.Group, r.TopicID, r.Partition, r.Offset)
		t.text.WriteString("This command finds it:\n")
		where := "-c ackproxy.yaml"
		if e := s.Events[0]; e.Proxy.Instance == DemoInstance { // the demo has no configuration file
			where = "--bootstrap " + term.Visible(e.Target.Upstream)
		}
		t.text.WriteString("  ackproxy dlq inspect " + where + " --letters --filter " + shellQuoted("id="+term.Visible(id)) + "\n")
	}
	for i, l := range s.Lacks {
		if i == 0 {
			t.text.WriteString("\n" + t.look.Paint(term.Yellow, "Not in the log:") + "\n")
		}
		t.text.WriteString("  ")
		t.sentence(2, term.Plain, "", term.Visible(l.What)+Span(l))
	}
	return t.text.String()
}

// shellQuoted quotes a text as one word for a shell. The text comes from clients, so it can contain anything.
func shellQuoted(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

func Span(l story.Lack) string {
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
	var to []string
	for _, d := range s.Deliveries {
		if name := term.Visible(d.To.Client()); !slices.Contains(to, name) {
			to = append(to, name)
		}
	}
	first, last := s.Events[0].At(), s.Events[len(s.Events)-1].At()
	times := fmt.Sprintf("Delivered %d times", len(s.Deliveries))
	if n := len(s.Deliveries); n < 3 {
		times = []string{"", "Delivered once", "Delivered twice"}[n]
	}
	if more := len(to) - 3; more > 0 {
		to = append(to[:3], fmt.Sprintf("%d more", more))
	}
	text := times + ", to " + list(to)
	if took := last.Sub(first); took > 0 {
		text += ", within " + duration(took)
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

// timeline writes the events in order of time. A member can still acknowledge a record when the next member already has
// it.
func (t *Teller) timeline(s *story.Story) {
	type row struct {
		at    time.Time
		write func()
	}
	var rows []row
	for _, d := range s.Deliveries {
		rows = append(rows, row{d.Began(), func() { t.delivery(d) }})
		for i := range d.Steps {
			rows = append(rows, row{d.Steps[i].At, func() { t.Step(d, &d.Steps[i]) }})
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return a.at.Compare(b.at) })
	for _, r := range rows {
		r.write()
	}
}

// delivery writes which member received the record.
func (t *Teller) delivery(d *story.Delivery) {
	lead, rest := "Delivered", " to "+who(d.To)
	if d.Count > 0 {
		lead = fmt.Sprintf("Delivery %d", d.Count)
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

// Next says what comes next, for readers who are new to share groups.
func Next(s *story.Story) string {
	last := s.Deliveries[len(s.Deliveries)-1]
	again := "A member of the group gets it again"
	if last.Count > 0 {
		again += fmt.Sprintf(", as delivery %d", last.Count+1)
	}
	return map[story.State]string{
		story.Acquired: "Next: " + term.Visible(last.To.Client()) + " accepts, releases or rejects it. If it does not, the lock expires and the record is delivered again, " +
			"unless this was its last delivery.",
		story.Released:     "Next: " + lower(again) + ".",
		story.Lapsed:       "Next: " + lower(again) + ".",
		story.Accepted:     "Done: the group does not get it again.",
		story.Rejected:     "Done: the group does not get it again. The log shows no dead letter.",
		story.DeadLettered: "Done: the group does not get it again. ackproxy has kept a dead letter.",
		story.Archived:     "Lost for this group: the broker gave the record up. Brokers do not report this. ackproxy has a dead letter only if the policy dlq has infer: true.",
		story.Unknown:      "The log does not show what became of the record.",
	}[s.State]
}

func lower(s string) string { return strings.ToLower(s[:1]) + s[1:] }

// DemoInstance is the name of the proxy of "ackproxy demo" in the audit log.
const DemoInstance = "demo"
