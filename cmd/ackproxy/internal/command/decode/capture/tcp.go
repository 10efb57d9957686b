package capture

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// maxBufferedBytes limits the bytes of one direction that wait for a missing segment. After that, the segment is
	// skipped.
	maxBufferedBytes = 16 << 20
	// reorderTimeout is how long later data waits for a missing segment that the other side has acknowledged. It will
	// not be sent again, but captures can contain packets in the wrong order.
	reorderTimeout = time.Second
)

// flow is one direction of a connection.
type flow struct{ from, to netip.AddrPort }

func (f flow) reverse() flow { return flow{from: f.to, to: f.from} }

// conn is the state of a connection. Both its flows lead to it.
type conn struct {
	Conn
	client netip.AddrPort // zero until it is known
	sides  []*tcpSender   // in order of appearance
}

// tcpSender is one sender of a connection.
type tcpSender struct {
	from          netip.AddrPort
	started       bool
	nextSeq       uint32 // next expected sequence number
	buffered      []segment
	bufferedBytes int
	last          time.Time
}

type assembler struct {
	conns            map[flow]*conn
	all              []*conn
	looksLikeRequest func([]byte) bool
	emit             func(Chunk) error
}

// addSegment adds a segment to its connection and emits everything that is now in order. It does not keep g.data.
func (a *assembler) addSegment(g segment) error {
	f := flow{from: g.from, to: g.to}
	c := a.conns[f]
	isClientSYN := g.syn && !g.ack
	if c != nil && isClientSYN && c.isPortReuse(g) {
		if err := a.flushConn(c); err != nil {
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
		c.setClientIfUnknown(f, !g.ack)
		g.seq++ // SYN uses one sequence number
	}
	if err := a.skipAckedGaps(c, g); err != nil {
		return err
	}

	s := c.findOrAddSide(g.from)
	if !s.started && (g.syn || len(g.data) > 0) {
		s.started = true
		s.nextSeq = g.seq
	}
	if len(g.data) == 0 {
		return nil
	}
	if !c.isClientKnown() {
		c.setClientIfUnknown(f, a.looksLikeRequest(g.data))
	}

	s.bufferSegment(g)
	if err := a.emitInOrderData(c, s); err != nil {
		return err
	}

	for s.bufferedBytes > maxBufferedBytes {
		if err := a.skipGap(c, s); err != nil {
			return err
		}
	}
	return nil
}

// skipAckedGaps skips segments that the sender of g has acknowledged but the capture lacks.
func (a *assembler) skipAckedGaps(c *conn, g segment) error {
	for _, s := range c.sides {
		for g.ack && s.from != g.from && s.hasOverdueGapAckedBy(g) {
			if err := a.skipGap(c, s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *tcpSender) hasOverdueGapAckedBy(g segment) bool {
	return len(s.buffered) > 0 && int32(g.acked-s.buffered[0].seq) > 0 && g.at.Sub(s.buffered[0].at) >= reorderTimeout
}

// isPortReuse reports whether a SYN begins a new connection between the same ports.
func (c *conn) isPortReuse(g segment) bool {
	s := c.findOrAddSide(g.from)
	return s.started && g.seq+1 != s.nextSeq
}

// findOrAddSide returns the sender at from.
func (c *conn) findOrAddSide(from netip.AddrPort) *tcpSender {
	for _, s := range c.sides {
		if s.from == from {
			return s
		}
	}
	s := &tcpSender{from: from}
	c.sides = append(c.sides, s)
	return s
}

func (c *conn) isClientKnown() bool { return c.client.IsValid() }

// setClientIfUnknown stores which side is the client, unless that is known.
func (c *conn) setClientIfUnknown(f flow, fromClient bool) {
	if c.isClientKnown() {
		return
	}
	if !fromClient {
		f = f.reverse()
	}
	c.client = f.from
	c.Client, c.Server = f.from.String(), f.to.String()
}

// bufferSegment stores a segment, ordered by sequence number. Segments without new data are dropped.
func (s *tcpSender) bufferSegment(g segment) {
	if int32(g.seq+uint32(len(g.data))-s.nextSeq) <= 0 {
		return
	}
	g.data = slices.Clone(g.data)
	i, _ := slices.BinarySearchFunc(s.buffered, g, func(a, b segment) int { return int(int32(a.seq - b.seq)) })
	s.buffered = slices.Insert(s.buffered, i, g)
	s.bufferedBytes += len(g.data)
}

// emitInOrderData emits the data that is in order.
func (a *assembler) emitInOrderData(c *conn, s *tcpSender) error {
	for len(s.buffered) > 0 {
		g := s.buffered[0]
		ahead := int32(g.seq - s.nextSeq)
		if ahead > 0 {
			return nil
		}

		s.dropFirstSegment()
		if known := int(-ahead); known < len(g.data) {
			s.nextSeq += uint32(len(g.data) - known)
			if err := a.emit(Chunk{
				Conn:       &c.Conn,
				FromClient: s.from == c.client,
				Time:       g.at,
				Data:       g.data[known:],
			}); err != nil {
				return err
			}
		}
	}

	return nil
}

func (s *tcpSender) dropFirstSegment() {
	s.bufferedBytes -= len(s.buffered[0].data)
	s.last = s.buffered[0].at
	s.buffered = s.buffered[1:]
}

// skipGap skips the bytes before the first buffered segment, and continues with that segment.
func (a *assembler) skipGap(c *conn, s *tcpSender) error {
	g := s.buffered[0]
	s.dropFirstSegment()
	missing := int(g.seq - s.nextSeq)
	s.nextSeq = g.seq + uint32(len(g.data))

	if err := a.emit(Chunk{
		Conn:       &c.Conn,
		FromClient: s.from == c.client,
		Time:       g.at,
		Missing:    missing,
		Data:       g.data,
	}); err != nil {
		return err
	}
	return a.emitInOrderData(c, s)
}

// flushConn emits the rest of a connection.
func (a *assembler) flushConn(c *conn) error {
	for _, s := range c.sides {
		for len(s.buffered) > 0 {
			if err := a.skipGap(c, s); err != nil {
				return err
			}
		}
		if !c.isClientKnown() {
			continue // nothing was captured
		}
		if err := a.emit(Chunk{Conn: &c.Conn, FromClient: s.from == c.client, Time: s.last, End: true}); err != nil {
			return err
		}
	}

	c.sides = nil
	return nil
}

func (a *assembler) flushAllConns() error {
	for _, c := range a.all {
		if err := a.flushConn(c); err != nil {
			return err
		}
	}
	return nil
}
