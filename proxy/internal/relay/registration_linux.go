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

// registration is the place of a half on a loop. The goroutine that serves the half uses it, and the loop's goroutine
// uses it as far as the fields say.
type registration struct {
	loop     *eventLoop // nil: the half has a goroutine of its own, and no other field is set
	src, dst *socket

	queued    bool         // it has a place in a turn; only the loop's goroutine uses this
	bytesRead int          // bytes in this turn
	unsent    *unsentWrite // nil: nothing

	detached bool          // the half has taken a goroutine from the loop; written with the loop's lock
	hasInput atomic.Bool   // while detached: the source has become readable
	wake     chan struct{} // while detached: gets a token with each event of the two sockets

	source socket // the memory of src
}

// attachToLoop prepares h to run on a loop.
func (h *Half) attachToLoop(l *eventLoop, src, dst *socket) {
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
	reg := &h.reg
	if reg.loop == nil {
		return
	}
	if h.hasDeadline { // the wait is not the source's fault, and a deadline that passes ends reading for good
		_ = h.setFrameDeadline(false) // it fails only after the connection's end
	}
	if reg.detached {
		return
	}
	if reg.wake == nil {
		reg.wake = make(chan struct{}, 1)
	}

	if h.borrowed {
		reg.loop.buffers.lent = true
	}
	reg.loop.detachHalf(reg)
}

func (r *registration) wakeDetachedHalf() {
	select {
	case r.wake <- struct{}{}:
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
	for !h.reg.hasInput.Swap(false) {
		if err := h.awaitEvent(); err != nil {
			return err
		}
	}
	return nil
}

// mustYieldEventLoop reports whether the other halves on the loop come before the next frame.
func (h *Half) mustYieldEventLoop() bool {
	return h.framesInTurn >= framesPerTurn && h.reg.loop != nil && !h.reg.detached
}

// detachIfMustYieldEventLoop is for a half that cannot stop in the middle of its frame.
func (h *Half) detachIfMustYieldEventLoop() {
	if h.reg.bytesRead >= streamedPerTurn {
		h.Detach()
	}
}

// sendToDestination writes p to the destination, below TLS.
func (h *Half) sendToDestination(p []byte) error {
	if h.reg.loop == nil {
		return writeAll(h.dst, p)
	}
	return h.sendTo(h.reg.dst, p)
}

// sendToSource writes p to the source, below TLS.
func (h *Half) sendToSource(p []byte) error {
	if h.reg.loop == nil {
		return writeAll(h.src, p)
	}
	return h.sendTo(h.reg.src, p)
}

// sendAfterEnd sends for a half that has ended, on the goroutine of the other one. That may run a loop, so sendAfterEnd
// leaves out what the socket has no room for.
func (h *Half) sendAfterEnd(p []byte) error {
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
