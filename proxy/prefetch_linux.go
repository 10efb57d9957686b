package proxy

import "github.com/ackproxy/ackproxy/internal/prefetch"

// prefetchSteps is the number of steps in which a loop prefetches what a half needs for its next frame. Each step follows
// the pointers that the one before has loaded.
const prefetchSteps = 3

// prefetch takes a step. Only the goroutine that serves the half may call it.
func (h *half) prefetch(step int) {
	m := h.seat.memory
	switch {
	case m == nil:
	case h == &m.up.half:
		m.prefetchForRequest(step)
	default:
		m.prefetchForAnswer(step)
	}
}

func (m *connMemory) prefetchForRequest(step int) {
	r, c := &m.up.requests, &m.both.conn
	switch step {
	case 0:
		prefetch.Value(&m.up)
		prefetch.Value(&m.both)
	case 1:
		prefetch.Value(c.leases)
		prefetch.Value(r.last)
		prefetch.Value(r.sender)
		c.spare.Prefetch()
	case 2:
		if r.sender != nil && r.sender.recorder != nil {
			r.sender.recorder.Prefetch(nil)
		}
	}
}

func (m *connMemory) prefetchForAnswer(step int) {
	c := &m.both.conn
	switch step {
	case 0:
		prefetch.Value(&m.down)
		prefetch.Value(&m.both)
	case 1:
		prefetch.Value(c.leases)
		prefetch.Value(c.info)
		x := c.pending.awaited()
		prefetch.Value(x.member)
		prefetch.Value(x.plain)
		prefetch.Value(x.outcome)
	case 2:
		if p := c.pending.awaited().plain; p != nil {
			p.Recorder.Prefetch(p)
			prefetch.Value(p.Client)
		}
	}
}
