package relay

import "fmt"

// forwardUntilParked is what a half does on a loop: it forwards until it has to wait for the next frame, or for its
// next turn. If parked is false, the half has ended, and err is nil after a clean end.
func (h *Half) forwardUntilParked() (parked bool, err error) {
	if err := h.sendBatchRemainder(); err != nil {
		return false, err
	}

	for {
		mayHaveMore := true // events do not tell what has arrived during an interruption
		if !h.interrupted {
			var k int
			k, mayHaveMore, err = h.readAvailableInput()
			switch {
			case err == errWouldBlock:
				return h.parkOnLoop()
			case err != nil:
				return false, err
			case k == 0 && h.reg.src.timedOut.Load():
				return false, h.frameTimeoutError()
			case k == 0:
				return false, h.finishAtEOF()
			}

			h.commitRead(k)
		}

		streamed, err := h.processBuffer()
		if err != nil {
			return false, err
		}
		if streamed { // it has read more since
			mayHaveMore = h.srcTLS != nil || h.reg.src.mayHaveMore
		}
		if !mayHaveMore && !h.interrupted {
			return h.parkOnLoop()
		}
		if err := h.Flush(); err != nil {
			return false, err
		}

		if err := h.clearFrameDeadlineIfMet(); err != nil {
			return false, err
		}
		if !h.reg.detached && (h.interrupted || h.reg.bytesRead >= bytesPerTurn) {
			h.cloneBorrowedBuffer() // the batch ends before the next turn
			h.reg.loop.queueForNextIteration(h)
			return true, nil
		}
	}
}

// readAvailableInput makes new bytes available after those in the buffer. It has the same results as readNonBlocking.
func (h *Half) readAvailableInput() (n int, mayHaveMore bool, err error) {
	if n := h.borrowReadAheadBuffer(); n > 0 {
		return n, h.reg.src.mayHaveMore, nil
	}

	h.acquireBuffer()
	p, err := h.prepareReadBuffer()
	if err != nil {
		return 0, false, err
	}

	n, mayHaveMore, err = h.readNonBlocking(p)
	if err != nil && err != errWouldBlock {
		err = fmt.Errorf("read from %w: %w", h.side, err)
	}
	return n, mayHaveMore, err
}

// parkOnLoop parks the half, and leaves its last write to the batch if possible.
func (h *Half) parkOnLoop() (parked bool, err error) {
	if h.mayDeferFlush() {
		err = h.deferFlushToBatch()
	}
	if err == nil {
		err = h.flushAndPark()
	}
	return err == nil, err
}

// readNonBlocking reads what has arrived, without waiting. mayHaveMore is true if there may be more. n is 0 at the end
// of the input.
func (h *Half) readNonBlocking(p []byte) (n int, mayHaveMore bool, err error) {
	if h.srcTLS == nil {
		return h.reg.src.readNonBlocking(p)
	}
	return h.srcTLS.decryptAvailable(p, h.reg.src.readNonBlocking)
}

// copyToDestination copies n bytes of a frame from source to destination. It holds no buffer while it waits for input.
func (h *Half) copyToDestination(n int) error {
	if err := h.Flush(); err != nil {
		return err
	}
	if h.reg.loop == nil {
		return h.copyBlocking(n)
	}

	for {
		var err error
		n, err = h.copyAvailable(n)
		if err != nil || n == 0 {
			return err
		}
		if err := h.awaitInput(); err != nil {
			return h.wrapReadError(err)
		}
	}
}

// copyAvailable copies what has arrived, and returns how many bytes are left to copy.
func (h *Half) copyAvailable(n int) (bytesLeft int, err error) {
	b := copyBufferPool.Get().(*copyBuffer)
	defer copyBufferPool.Put(b)

	for n > 0 {
		h.detachIfMustYieldEventLoop()
		k, mayHaveMore, err := h.readNonBlocking(b[:min(n, len(b))])
		switch {
		case err == errWouldBlock:
			return n, nil
		case err != nil || k == 0:
			return n, h.wrapReadError(err)
		}

		if err := h.Write(b[:k]); err != nil {
			return n, err
		}

		n -= k
		if !mayHaveMore {
			break
		}
	}

	return n, nil
}
