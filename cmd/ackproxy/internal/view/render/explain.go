package render

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func formatLocalTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// Explained is the JSON form of a story.
type Explained struct {
	Record story.Record      `json:"record"`
	State  story.State       `json:"state"`
	Events []json.RawMessage `json:"events,omitempty"` // lines of the audit log; a story has at least one
	Lacks  []coverage.Gap    `json:"lacks"`

	Proxies []string `json:"proxies"` // whose logs were read
	// the state holds only if this is the group's delivery limit
	AssumedLimit   int                   `json:"assumed_limit,omitempty"`
	Cause          string                `json:"cause,omitempty"` // why the state is unknown
	DeadLetter     *event.DeadLetters    `json:"dead_letter,omitempty"`
	Limits         []findings.FetchLimit `json:"limits,omitempty"`
	OrderedByClock bool                  `json:"ordered_by_clock,omitempty"`
	ReplayedTo     string                `json:"replayed_to,omitempty"`  // topics, separated by commas
	ReplayedBy     string                `json:"replayed_by,omitempty"`  // users, separated by commas
	DiscardedBy    string                `json:"discarded_by,omitempty"` // users, separated by commas
	DiscardNote    string                `json:"discard_note,omitempty"`
	Copies         []ExplainedCopy       `json:"copies,omitempty"`
	Job            *ExplainedJob         `json:"job,omitempty"`
}

// ExplainedCopy is the JSON form of a replayed record's copy.
type ExplainedCopy struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Offset    int64       `json:"offset"`
	State     story.State `json:"state,omitempty"` // in the same group; empty if the log has no delivery
}

func explainCopies(copies []story.Copy) (explained []ExplainedCopy) {
	for _, c := range copies {
		one := ExplainedCopy{Topic: c.Topic, Partition: c.Partition, Offset: c.Offset}
		if c.Story != nil {
			one.State = c.Story.State
		}
		explained = append(explained, one)
	}
	return explained
}

// ExplainWithoutEvents returns the part of a story's JSON form that has a bounded size.
func ExplainWithoutEvents(s *story.Story) Explained {
	return Explained{
		Record:         s.Record,
		State:          s.State,
		Lacks:          append([]coverage.Gap{}, s.Gaps...),
		Proxies:        s.Proxies,
		AssumedLimit:   s.AssumedLimit,
		Cause:          s.Cause.String(),
		DeadLetter:     s.DeadLetter,
		OrderedByClock: s.ByClock,
		Limits:         describeLimits(s.Limits, s.Proxies),
		ReplayedTo:     strings.Join(s.ReplayedTo, ","),
		ReplayedBy:     strings.Join(s.ReplayedBy, ","),
		DiscardedBy:    strings.Join(s.DiscardedBy, ","),
		DiscardNote:    s.DiscardNote,
		Copies:         explainCopies(s.Copies),
		Job:            explainJob(s.Job),
	}
}

// Explain returns the JSON form of a story.
func Explain(s *story.Story) Explained {
	out := ExplainWithoutEvents(s)
	for _, e := range s.Events {
		out.Events = append(out.Events, e.Line)
	}
	return out
}

// PrintStories writes stories as text, or as one line of JSON each.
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
		if err := PrintStory(w, s, nil); err != nil {
			return err
		}
	}

	return nil
}
