package render

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/story"
)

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
