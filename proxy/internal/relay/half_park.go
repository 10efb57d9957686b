package relay

import "time"

// PrepareWait must be called before h waits for anything but its sockets. It flushes, and detaches the half from its loop,
// because all other connections on the loop would wait, too.
func (h *Half) PrepareWait() error {
	err := h.Flush()
	if err == nil {
		h.Detach()
	}
	return err
}

// unpark takes a buffer, and restores the unfinished frame that flushAndPark has kept.
func (h *Half) unpark() {
	if h.buf != nil {
		return
	}
	h.buf = buffers.Get().(*[BufferSize]byte)
	h.r = 0
	h.sent = 0
	h.w = copy(h.buf[:], h.partial)
	h.partial = nil
}

// ownBuffer replaces a borrowed buffer by a copy.
func (h *Half) ownBuffer() {
	if !h.borrowed {
		return
	}
	own := buffers.Get().(*[BufferSize]byte)
	copy(own[:], h.buf[:h.w])
	h.buf = own
	h.borrowed = false
}

// park flushes and gives the buffer back. An unfinished frame is kept in memory of its own size, and gets a deadline.
func (h *Half) park() error {
	if err := h.Flush(); err != nil {
		return err
	}
	if h.buf != nil && h.r < h.w {
		h.partial = append([]byte(nil), h.buf[h.r:h.w]...)
	}
	h.release()
	waiting := h.partial != nil || h.large != nil
	if waiting != h.deadline || waiting && h.progress() {
		return h.setDeadline(waiting)
	}
	return nil
}

// setDeadline sets the read deadline for an unfinished frame, or removes an earlier one.
func (h *Half) setDeadline(on bool) error {
	h.deadline = on
	h.passed = false
	h.due = len(h.large) + minProgress
	at := time.Time{}
	if on {
		at = time.Now().Add(h.frameTimeout)
	}
	return h.src.SetReadDeadline(at)
}

// minProgress is how many bytes of a large frame must arrive within each frameTimeout. Slow frames hold memory that other
// connections may need.
const minProgress = BufferSize

// progress reports whether the deadline can be renewed or removed: its frame has passed, or enough of a large frame has
// arrived.
func (h *Half) progress() bool { return h.passed || h.large != nil && len(h.large) >= h.due }

// clearMetDeadline is called when a half keeps reading without parking. It removes a deadline that the source has met, which would otherwise end the connection.
func (h *Half) clearMetDeadline() error {
	if h.deadline && h.progress() {
		return h.setDeadline(false)
	}
	return nil
}

// release gives the buffer back to the pool.
func (h *Half) release() {
	if h.buf != nil && !h.borrowed {
		buffers.Put(h.buf)
	}
	h.buf = nil
	h.borrowed = false
	h.r = 0
	h.w = 0
	h.sent = 0
}

// finish handles what is left when the source has ended.
func (h *Half) finish() error {
	forward := h.handler.EOF(h.act)
	if err := h.Flush(); err != nil {
		return err
	}
	rest := h.large
	if h.buf != nil && h.large == nil {
		rest = h.buf[h.r:h.w]
	}
	if forward && len(rest) > 0 {
		if err := h.Write(rest); err != nil {
			return err
		}
	}
	h.close()
	return nil
}

// close gives back the memory that the half holds.
func (h *Half) close() {
	h.release()
	if h.large != nil {
		h.dropLarge()
	}
	h.unreserve()
}
