package story

import (
	"fmt"
	"slices"

	"github.com/segmentio/encoding/json"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxParties limits the cache of a Parser to about 4 MiB.
const maxParties = 2048

// Parser parses lines for a reader that keeps none of them, and so saves most allocations. The zero value is ready.
type Parser struct {
	// parties has the members that half of a line consists of, parsed, by their text. The value is nil for other members.
	parties map[string]*parties
	misses  int // since the cache was full
}

type parties struct {
	Proxy  struct{ Instance, Version, Listener string } `json:"proxy"`
	Actor  event.Actor                                  `json:"actor"`
	Target event.Target                                 `json:"target"`
}

// Parse parses a line into e, whose memory it reuses. It overwrites the line, and e's strings point into it.
func (p *Parser) Parse(line []byte, e *Event) error {
	asked, delivery, ranges := emptied(e.Ack.Asked), emptied(e.Ack.Delivery), emptied(e.Lease.Ranges)
	*e = Event{}
	e.Ack.Asked = asked
	e.Ack.Delivery = delivery
	e.Lease.Ranges = ranges
	line, known := p.cutParties(line)
	rest, err := json.Parse(line, &e.Event, json.DontCopyString)
	if err == nil && len(rest) > 0 {
		err = fmt.Errorf("%d bytes follow the object", len(rest))
	}
	if err != nil {
		return fmt.Errorf("audit line: %w", err)
	}
	if known != nil {
		e.Proxy = known.Proxy
		e.Actor = known.Actor
		e.Target = known.Target
	}
	return nil
}

// cutParties returns a line without its parties, and those. Otherwise it returns the line as it is, and nil.
func (p *Parser) cutParties(line []byte) ([]byte, *parties) {
	start, end, ok := auditline.Parties(line)
	if !ok {
		return line, nil
	}
	known, cached := p.parties[string(line[start:end])]
	if !cached {
		known = p.learn(line[start:end])
	}
	if known == nil {
		return line, nil
	}
	copy(line[end-start:], line[:start])
	return line[end-start:], known
}

// learn adds to the cache. A full cache is emptied only rarely, or a large fleet would fill it again and again for nothing.
func (p *Parser) learn(members []byte) *parties {
	if len(p.parties) >= maxParties {
		p.misses++
		if p.misses < 32*maxParties {
			return nil
		}
		*p = Parser{}
	}
	if p.parties == nil {
		p.parties = map[string]*parties{}
	}
	object := slices.Concat([]byte("{"), members[1:], []byte("}"))
	known := new(parties)
	rest, err := json.Parse(object, known, json.DisallowUnknownFields)
	if err != nil || len(rest) > 0 || known.Actor == (event.Actor{}) {
		known = nil
	}
	p.parties[string(members)] = known
	return known
}

// emptied returns a list whose memory can be filled again. The decoder keeps what a line does not set.
func emptied[T any](list []T) []T {
	clear(list[:cap(list)])
	return list[:0]
}
