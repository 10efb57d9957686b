package render

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/search"
	"github.com/ackproxy/ackproxy/internal/story"
)

// Tell creates the stories of a record from the lines that were found.
func Tell(log *search.Log, record search.Record, group string) ([]*story.Story, error) {
	var events []*story.Event
	for _, line := range log.Lines() {
		if e, err := story.Parse(line); err == nil { // skip lines that are cut off, or that only look like audit lines
			events = append(events, e)
		}
	}
	begin, end := log.Span()
	about := story.Log{End: end}
	for _, h := range log.Holes() {
		about.Lacks = append(about.Lacks, story.Lack{What: fmt.Sprintf("%d lines of %s", h.Lines, term.Visible(h.Stream)), From: h.From, To: h.To})
	}
	all := story.Tell(record.Offset, events, about)
	var chosen []*story.Story
	var others []string
	for _, s := range all {
		if group == "" || s.Record.Group == group {
			chosen = append(chosen, s)
		} else {
			others = append(others, term.Visible(s.Record.Group))
		}
	}
	switch {
	case len(chosen) > 0:
		return chosen, nil
	case len(others) > 0:
		return nil, fmt.Errorf("nothing is known about %s in group %s; groups that had it: %s", term.Visible(record.String()), term.Visible(group), strings.Join(others, ", "))
	case end.IsZero():
		return nil, fmt.Errorf("nothing is known about %s: the input has no audit log", term.Visible(record.String()))
	}
	return nil, fmt.Errorf("nothing is known about %s: the log covers %s to %s (for other times, name more audit files)", term.Visible(record.String()), moment(begin), moment(end))
}

func moment(t time.Time) string { return t.Local().Format(time.DateTime) }

// Explained is the JSON form of a story.
type Explained struct {
	Record story.Record      `json:"record"`
	State  story.State       `json:"state"`
	Events []json.RawMessage `json:"events"` // lines of the audit log
	Lacks  []story.Lack      `json:"lacks"`
}

func Explain(s *story.Story) Explained {
	out := Explained{Record: s.Record, State: s.State, Lacks: append([]story.Lack{}, s.Lacks...)}
	for _, e := range s.Events {
		out.Events = append(out.Events, e.Line)
	}
	return out
}

func PrintStories(w io.Writer, stories []*story.Story, asJSON bool) error {
	for i, s := range stories {
		if asJSON {
			if err := term.WriteJSON(w, Explain(s)); err != nil {
				return err
			}
			continue
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		t := &Teller{look: term.LookOf(term.IsTerminal(w), os.Getenv), columns: term.Columns(w)}
		if _, err := io.WriteString(w, t.story(s)); err != nil {
			return err
		}
	}
	return nil
}
