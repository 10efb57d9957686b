package story

import (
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

// Find returns the range with this offset.
func Find(ranges []event.Delivery, offset int64) (event.Delivery, bool) {
	for _, r := range ranges {
		if int64(r.First) <= offset && offset <= int64(r.Last) {
			return r, true
		}
	}
	return event.Delivery{}, false
}
