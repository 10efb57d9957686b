package story

import (
	"fmt"

	"github.com/segmentio/encoding/json"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Parser parses lines for a reader that keeps none of them, and so saves most allocations. The zero value is ready.
type Parser struct{ event Event }

// Parse parses a line. The event is valid until the next call, and its strings only as long as the line is.
func (p *Parser) Parse(line []byte) (*Event, error) {
	e := &p.event
	asked, delivery, ranges := emptied(e.Ack.Asked), emptied(e.Ack.Delivery), emptied(e.Lease.Ranges)
	e.Event = event.Event{}
	e.Ack.Asked = asked
	e.Ack.Delivery = delivery
	e.Lease.Ranges = ranges
	e.Line = line
	rest, err := json.Parse(line, &e.Event, json.DontCopyString)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%d bytes follow the object", len(rest))
	}
	if err != nil {
		return nil, fmt.Errorf("audit line: %w", err)
	}
	return e, nil
}

// emptied returns a list whose memory can be filled again. The decoder keeps what a line does not set.
func emptied[T any](list []T) []T {
	clear(list[:cap(list)])
	return list[:0]
}
