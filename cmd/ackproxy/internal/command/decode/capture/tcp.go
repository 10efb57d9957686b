package capture

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// maxHeld limits the bytes of one direction that wait for a missing segment. After that, the segment is skipped.
	maxHeld = 16 << 20
	// lateBy is how long later data waits for a missing segment that the other side has acknowledged. It will not be
	// sent again, but captures can contain packets in the wrong order.
	lateBy = time.Second
)

// flow is one direction of a connection.
type flow struct{ from, to netip.AddrPort }

func (f flow) reverse() flow { return flow{f.to, f.from} }

// conn is the state of a connection. Both its flows lead to it.
type conn struct {
	Conn
	client netip.AddrPort // zero until it is known
	sides  []*side        // in order of appearance
}

// side is one sender of a connection.
type side struct {
	from    netip.AddrPort
	started bool
	next    uint32 // next expected sequence number
	held    []segment
	size    int
	last    time.Time
}

type assembler struct {
	conns   map[flow]*conn
	all     []*conn
	request func([]byte) bool
	emit    func(Chunk) error
}

// add adds a segment to its connection and emits everything that is now in order. It does not keep g.data.
func (a *assembler) add(g segment) error {
	f := flow{g.from, g.to}
	c := a.conns[f]
	isClientSYN := g.syn && !g.ack
	if c != nil && isClientSYN && c.reused(g) {
		if err := a.end(c); err != nil {
			return err
		}
		c = nil
	}
	if c == nil {
		c = &conn{}
		a.conns[f], a.conns[f.reverse()] = c, c
		a.all = append(a.all, c)
	}
	if g.syn {
		c.opened(f, !g.ack)
		g.seq++ // SYN uses one sequence number
	}
	if err := a.missed(c, g); err != nil {
		return err
	}
	s := c.side(g.from)
	if !s.started && (g.syn || len(g.data) > 0) {
		s.started = true
		s.next = g.seq
	}
	if len(g.data) == 0 {
		return nil
	}
	if !c.known() {
		c.opened(f, a.request(g.data))
	}
	s.hold(g)
	if err := a.deliver(c, s); err != nil {
		return err
	}
	for s.size > maxHeld {
		if err := a.skip(c, s); err != nil {
			return err
		}
	}
	return nil
}

// missed skips segments that the sender of g has acknowledged but the capture lacks.
func (a *assembler) missed(c *conn, g segment) error {
	for _, s := range c.sides {
		for g.ack && s.from != g.from && s.hasOverdueGapAckedBy(g) {
			if err := a.skip(c, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *side) hasOverdueGapAckedBy(g segment) bool {
	return len(s.held) > 0 && int32(g.acked-s.held[0].seq) > 0 && g.at.Sub(s.held[0].at) >= lateBy
}

// reused reports whether a SYN begins a new connection between the same ports.
func (c *conn) reused(g segment) bool {
	s := c.side(g.from)
	return s.started && g.seq+1 != s.next
}

// side returns the sender at from.
func (c *conn) side(from netip.AddrPort) *side {
	for _, s := range c.sides {
		if s.from == from {
			return s
		}
	}
	s := &side{from: from}
	c.sides = append(c.sides, s)
	return s
}

func (c *conn) known() bool { return c.client.IsValid() }

// opened stores which side is the client, unless that is known.
func (c *conn) opened(f flow, fromClient bool) {
	if c.known() {
		return
	}
	if !fromClient {
		f = f.reverse()
	}
	c.client = f.from
	c.Client, c.Server = f.from.String(), f.to.String()
}

// hold stores a segment, ordered by sequence number. Segments without new data are dropped.
func (s *side) hold(g segment) {
	if int32(g.seq+uint32(len(g.data))-s.next) <= 0 {
		return
	}
	g.data = slices.Clone(g.data)
	i, _ := slices.BinarySearchFunc(s.held, g, func(a, b segment) int { return int(int32(a.seq - b.seq)) })
	s.held = slices.Insert(s.held, i, g)
	s.size += len(g.data)
}

// deliver emits the data that is in order.
func (a *assembler) deliver(c *conn, s *side) error {
	for len(s.held) > 0 {
		g := s.held[0]
		ahead := int32(g.seq - s.next)
		if ahead > 0 {
			return nil
		}
		s.take()
		if known := int(-ahead); known < len(g.data) {
			s.next += uint32(len(g.data) - known)
			if err := a.emit(Chunk{Conn: &c.Conn, FromClient: s.from == c.client, Time: g.at, Data: g.data[known:]}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *side) take() {
	s.size -= len(s.held[0].data)
	s.last = s.held[0].at
	s.held = s.held[1:]
}

// skip skips the bytes before the first buffered segment, and continues with that segment.
func (a *assembler) skip(c *conn, s *side) error {
	g := s.held[0]
	s.take()
	missing := int(g.seq - s.next)
	s.next = g.seq + uint32(len(g.data))
	if err := a.emit(Chunk{Conn: &c.Conn, FromClient: s.from == c.client, Time: g.at, Missing: missing, Data: g.data}); err != nil {
		return err
	}
	return a.deliver(c, s)
}

// end emits the rest of a connection.
func (a *assembler) end(c *conn) error {
	for _, s := range c.sides {
		for len(s.held) > 0 {
			if err := a.skip(c, s); err != nil {
				return err
			}
		}
		if !c.known() {
			continue // nothing was captured
		}
		if err := a.emit(Chunk{Conn: &c.Conn, FromClient: s.from == c.client, Time: s.last, End: true}); err != nil {
			return err
		}
	}
	c.sides = nil
	return nil
}

func (a *assembler) finish() error {
	for _, c := range a.all {
		if err := a.end(c); err != nil {
			return err
		}
	}
	return nil
}
