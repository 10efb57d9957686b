package relay

import (
	"os"
	"sync/atomic"
)

const (
	// bytesPerTurn is how much a half may read before the other halves on its loop get their turn.
	bytesPerTurn = BufferSize
	// framesPerTurn is the same in frames. A small frame may cost its handler as much as a large one.
	framesPerTurn = 32
	// streamedPerTurn is bytesPerTurn within a large frame. Copying is cheap, and the half has to detach to go on.
	streamedPerTurn = 256 << 10
)

// registration is the place of a half on a loop. The goroutine that serves the half uses it, and the loop's goroutine uses it as
// far as the fields say.
type registration struct {
	loop     *loop // nil: the half has a goroutine of its own, and no other field is set
	src, dst *socket

	queued bool    // it has a place in a turn; only the loop's goroutine uses this
	read   int     // bytes in this turn
	unsent *unsent // nil: nothing

	detached bool          // the half has taken a goroutine from the loop; written with the loop's lock
	input    atomic.Bool   // while detached: the source has become readable
	wake     chan struct{} // while detached: gets a token with each event of the two sockets

	source socket // the memory of src
}

// register prepares h to run on a loop.
func (h *Half) register(l *loop, src, dst *socket) {
	h.reg.loop = l
	h.reg.src = src
	h.reg.dst = dst
	h.src = src
	h.dst = dst
	if h.srcTLS != nil {
		h.srcTLS.Conn = src
	}
}

// Detach lets the loop go on without h, which is going to wait.
func (h *Half) Detach() {
	s := &h.reg
	if s.loop == nil {
		return
	}
	if h.deadline { // the wait is not the source's fault, and a deadline that passes ends reading for good
		_ = h.setDeadline(false) // it fails only after the connection's end
	}
	if s.detached {
		return
	}
	if s.wake == nil {
		s.wake = make(chan struct{}, 1)
	}
	if h.borrowed {
		s.loop.buffers.lent = true
	}
	s.loop.detach(s)
}

func (s *registration) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// awaitEvent waits until something may have happened to one of the half's sockets, or the connection has failed.
func (h *Half) awaitEvent() error {
	h.Detach()
	select {
	case <-h.reg.wake:
		return nil
	case <-h.conn.failed:
		return os.ErrDeadlineExceeded
	}
}

// awaitInput waits until the source may have more than it had at the last read.
func (h *Half) awaitInput() error {
	for !h.reg.input.Swap(false) {
		if err := h.awaitEvent(); err != nil {
			return err
		}
	}
	return nil
}

// turnOver reports whether the other halves on the loop come before the next frame.
func (h *Half) turnOver() bool {
	return h.inTurn >= framesPerTurn && h.reg.loop != nil && !h.reg.detached
}

// detachIfTurnOver is for a half that cannot stop in the middle of its frame.
func (h *Half) detachIfTurnOver() {
	if h.reg.read >= streamedPerTurn {
		h.Detach()
	}
}

// send writes p to the destination, below TLS.
func (h *Half) send(p []byte) error {
	if h.reg.loop == nil {
		return writeAll(h.dst, p)
	}
	return h.sendTo(h.reg.dst, p)
}

// sendBack writes p to the source, below TLS.
func (h *Half) sendBack(p []byte) error {
	if h.reg.loop == nil {
		return writeAll(h.src, p)
	}
	return h.sendTo(h.reg.src, p)
}

// sendLast sends for a half that has ended, on the goroutine of the other one. That may run a loop, so sendLast leaves
// out what the socket has no room for.
func (h *Half) sendLast(p []byte) error {
	if h.reg.loop == nil {
		return writeAll(h.dst, p)
	}
	_, err := trySend(h.reg.dst.fd, p)
	return err
}

// sendTo needs no lock for the descriptor, because Conn closes the sockets only after both halves have ended.
func (h *Half) sendTo(to *socket, p []byte) error {
	for {
		n, err := trySend(to.fd, p)
		if err != nil || n == len(p) {
			return err
		}
		p = p[n:]
		if n > 0 { // only a refusal makes sure that an event follows
			continue
		}
		if err := h.awaitEvent(); err != nil {
			return err
		}
	}
}
