package story

import (
	"cmp"
	"fmt"

	"github.com/segmentio/encoding/json"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Event is an event of the audit log.
type Event struct {
	event.Event
	Line []byte // original line
}

// Parse parses a line of the log. The event keeps the line. It does what event.Parse does, with a faster decoder,
// because the page of a fleet parses every line of all proxies.
func Parse(line []byte) (*Event, error) {
	e := &Event{Line: line}
	if err := json.Unmarshal(line, &e.Event); err != nil {
		return nil, fmt.Errorf("audit line: %w", err)
	}
	return e, nil
}

// Origin returns the stream of the process that saw the event.
func (e *Event) Origin() string { return cmp.Or(e.RecoveredFrom, e.Stream.ID) }
