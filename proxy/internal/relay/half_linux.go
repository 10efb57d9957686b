package relay

import "fmt"

// work is what a half does on a loop: it forwards until it has to wait for the next frame, or for its next turn. If parked
// is false, the half has ended, and err is nil after a clean end.
func (h *Half) work() (parked bool, err error) {
	if err := h.sendRest(); err != nil {
		return false, err
	}
	for {
		left := true // events do not tell what has arrived during an interruption
		if !h.interrupted {
			var k int
			k, left, err = h.input()
			switch {
			case err == errWouldBlock:
				return h.parkOnLoop()
			case err != nil:
				return false, err
			case k == 0 && h.reg.src.late.Load():
				return false, h.tooSlow()
			case k == 0:
				return false, h.finish()
			}
			h.received(k)
		}
		streamed, err := h.process()
		if err != nil {
			return false, err
		}
		if streamed { // it has read more since
			left = h.srcTLS != nil || h.reg.src.left
		}
		if !left && !h.interrupted {
			return h.parkOnLoop()
		}
		if err := h.Flush(); err != nil {
			return false, err
		}
		if err := h.clearMetDeadline(); err != nil {
			return false, err
		}
		if !h.reg.detached && (h.interrupted || h.reg.read >= bytesPerTurn) {
			h.ownBuffer() // the batch ends before the next turn
			h.reg.loop.requeue(h)
			return true, nil
		}
	}
}

// input makes new bytes available after those in the buffer. It has the same results as readNonBlocking.
func (h *Half) input() (n int, left bool, err error) {
	if n := h.borrow(); n > 0 {
		return n, h.reg.src.left, nil
	}
	h.unpark()
	p, err := h.readBuffer()
	if err != nil {
		return 0, false, err
	}
	n, left, err = h.recv(p)
	if err != nil && err != errWouldBlock {
		err = fmt.Errorf("read from %w: %w", h.side, err)
	}
	return n, left, err
}

// parkOnLoop parks the half, and leaves its last write to the batch if possible.
func (h *Half) parkOnLoop() (parked bool, err error) {
	if h.mayBatch() {
		err = h.flushWithBatch()
	}
	if err == nil {
		err = h.park()
	}
	return err == nil, err
}

// recv reads what has arrived, without waiting. mayHaveMore is true if there may be more. n is 0 at the end of the input.
func (h *Half) recv(p []byte) (n int, left bool, err error) {
	if h.srcTLS == nil {
		return h.reg.src.recv(p)
	}
	return h.srcTLS.decrypt(p, h.reg.src.recv)
}

// copyThrough copies n bytes of a frame from source to destination. It holds no buffer while it waits for input.
func (h *Half) copyThrough(n int) error {
	if err := h.Flush(); err != nil {
		return err
	}
	if h.reg.loop == nil {
		return h.copyBlocking(n)
	}
	for {
		var err error
		n, err = h.copySome(n)
		if err != nil || n == 0 {
			return err
		}
		if err := h.awaitInput(); err != nil {
			return h.readError(err)
		}
	}
}

// copySome copies what has arrived, and returns how many bytes are left to copy.
func (h *Half) copySome(n int) (rest int, err error) {
	b := copyBuffers.Get().(*copyBuffer)
	defer copyBuffers.Put(b)
	for n > 0 {
		h.detachIfTurnOver()
		k, left, err := h.recv(b[:min(n, len(b))])
		switch {
		case err == errWouldBlock:
			return n, nil
		case err != nil || k == 0:
			return n, h.readError(err)
		}
		if err := h.Write(b[:k]); err != nil {
			return n, err
		}
		n -= k
		if !left {
			break
		}
	}
	return n, nil
}
