package story

import (
	"cmp"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Event is an event of the audit log.
type Event struct {
	event.Event
	Line []byte // original line
}

// Parse parses a line of the log. The event keeps the line.
func Parse(line []byte) (*Event, error) {
	e, err := event.Parse(line)
	if err != nil {
		return nil, err
	}
	return &Event{*e, line}, nil
}

// Origin returns the stream of the process that saw the event.
func (e *Event) Origin() string { return cmp.Or(e.RecoveredFrom, e.Stream.ID) }
