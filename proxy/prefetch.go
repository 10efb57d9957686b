package proxy

import "github.com/ackproxy/ackproxy/internal/prefetch"

// connMemory has the parts of a connection in one piece, so that a loop can prefetch them without following pointers.
type connMemory struct {
	up struct {
		half     half
		requests requests
	}
	both struct {
		conn    conn
		pending pending
	}
	down struct {
		half      half
		responses responses
	}
}

// A loop prefetches what a half needs for its next frame in three steps. Each follows the pointers that the one before has
// loaded. Only the goroutine that serves the half may take them. m may be nil.

func (m *connMemory) prefetchOwn(h *half) {
	if m == nil {
		return
	}
	if h == &m.up.half {
		prefetch.Value(&m.up)
	} else {
		prefetch.Value(&m.down)
	}
	prefetch.Value(&m.both)
}

func (m *connMemory) prefetchMember(h *half) {
	if m == nil {
		return
	}
	prefetch.Value(m.both.conn.leases)
	if h == &m.up.half {
		prefetch.Value(m.up.requests.last)
		prefetch.Value(m.up.requests.sender)
		m.both.conn.spare.Prefetch()
		return
	}
	x := m.both.pending.awaited()
	prefetch.Value(m.both.conn.info)
	prefetch.Value(x.member)
	prefetch.Value(x.plain)
	prefetch.Value(x.outcome)
}

func (m *connMemory) prefetchRecord(h *half) {
	switch {
	case m == nil:
	case h == &m.up.half:
		if from := m.up.requests.sender; from != nil && from.recorder != nil {
			from.recorder.Prefetch(nil)
		}
	default:
		if p := m.both.pending.awaited().plain; p != nil {
			p.Recorder.Prefetch(p)
			prefetch.Value(p.Client)
		}
	}
}
