package relay

import "time"

// PrepareWait must be called before h waits for anything but its sockets. It flushes, and detaches the half from its
// loop, because all other connections on the loop would wait, too.
func (h *Half) PrepareWait() error {
	err := h.Flush()
	if err == nil {
		h.Detach()
	}
	return err
}

// acquireBuffer takes a buffer, and restores the unfinished frame that flushAndPark has kept.
func (h *Half) acquireBuffer() {
	if h.buf != nil {
		return
	}
	h.buf = bufferPool.Get().(*[BufferSize]byte)
	h.r = 0
	h.sent = 0
	h.w = copy(h.buf[:], h.partial)
	h.partial = nil
}

// cloneBorrowedBuffer replaces a borrowed buffer by a copy.
func (h *Half) cloneBorrowedBuffer() {
	if !h.borrowed {
		return
	}
	clone := bufferPool.Get().(*[BufferSize]byte)
	copy(clone[:], h.buf[:h.w])
	h.buf = clone
	h.borrowed = false
}

// flushAndPark flushes and gives the buffer back. An unfinished frame is kept in memory of its own size, and gets a
// deadline.
func (h *Half) flushAndPark() error {
	if err := h.Flush(); err != nil {
		return err
	}
	if h.buf != nil && h.r < h.w {
		h.partial = append([]byte(nil), h.buf[h.r:h.w]...)
	}

	h.releaseBuffer()
	waiting := h.partial != nil || h.largeFrame != nil
	if waiting != h.hasDeadline || (waiting && h.hasMetFrameDeadline()) {
		return h.setFrameDeadline(waiting)
	}
	return nil
}

// setFrameDeadline sets the read deadline for an unfinished frame, or removes an earlier one.
func (h *Half) setFrameDeadline(on bool) error {
	h.hasDeadline = on
	h.frameEndedSinceDeadline = false
	h.requiredProgress = len(h.largeFrame) + minProgress
	at := time.Time{}
	if on {
		at = time.Now().Add(h.frameTimeout)
	}
	return h.src.SetReadDeadline(at)
}

// minProgress is how many bytes of a large frame must arrive within each frameTimeout. Slow frames hold memory that
// other connections may need.
const minProgress = BufferSize

// hasMetFrameDeadline reports whether the deadline can be renewed or removed: its frame has passed, or enough of a
// large frame has arrived.
func (h *Half) hasMetFrameDeadline() bool {
	return h.frameEndedSinceDeadline || (h.largeFrame != nil && len(h.largeFrame) >= h.requiredProgress)
}

// clearFrameDeadlineIfMet is called when a half keeps reading without parking. It removes a deadline that the source
// has met, which would otherwise end the connection.
func (h *Half) clearFrameDeadlineIfMet() error {
	if h.hasDeadline && h.hasMetFrameDeadline() {
		return h.setFrameDeadline(false)
	}
	return nil
}

// releaseBuffer gives the buffer back to the pool.
func (h *Half) releaseBuffer() {
	if h.buf != nil && !h.borrowed {
		bufferPool.Put(h.buf)
	}
	h.buf = nil
	h.borrowed = false
	h.r = 0
	h.w = 0
	h.sent = 0
}

// finishAtEOF handles what is left when the source has ended.
func (h *Half) finishAtEOF() error {
	forward := h.handler.EOF(h.action)
	if err := h.Flush(); err != nil {
		return err
	}

	rest := h.largeFrame
	if h.buf != nil && h.largeFrame == nil {
		rest = h.buf[h.r:h.w]
	}
	if forward && len(rest) > 0 {
		if err := h.Write(rest); err != nil {
			return err
		}
	}

	h.releaseMemory()
	return nil
}

// releaseMemory gives back the memory that the half holds.
func (h *Half) releaseMemory() {
	h.releaseBuffer()
	if h.largeFrame != nil {
		h.releaseLargeFrame()
	}
	h.releaseReservation()
}
