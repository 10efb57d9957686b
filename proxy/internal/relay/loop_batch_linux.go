package relay

import (
	"slices"
	"sync"
)

// A loop serves halves in batches: it first reads from all their sockets, then lets each look at its frames, and then
// sends for all. A system call pushes the proxy's code and data out of the processor's caches. So the same work takes
// much less time without system calls in between.

const (
	// batchBytes is how much a batch reads before it takes no more halves.
	batchBytes = 64 << 10
	// maxBatchedWrite is the largest write that waits for the end of its batch. Most have to be copied for that.
	maxBatchedWrite = 16 << 10
	// minSubmitted is the number of sends from which one call for all is cheaper. It needs a second one for the
	// results.
	minSubmitted = 4
)

// batchBuffers has what a batch has read, and what it is going to send.
type batchBuffers struct {
	in    [batchBytes + BufferSize]byte
	out   []byte
	sends []batchedSend
	lent  bool // a half has left the loop with a part of in, so that cannot be used again
}

// batchPool reuses the buffers of batches, so that idle loops keep no memory.
var batchPool = sync.Pool{New: func() any { return new(batchBuffers) }}

// batchedSend is the last write of a half in its batch.
type batchedSend struct {
	half   *Half
	fd     int
	bytes  []byte // in the buffers of the batch
	frames int    // how many frames it completes

	sent int // bytes that the socket has taken
	err  error
}

// takeBatchAndReadAhead moves halves from the turn to the batch, and reads for them.
func (l *eventLoop) takeBatchAndReadAhead() {
	l.buffers = batchPool.Get().(*batchBuffers)
	n := 0
	used := 0
	for ; n < len(l.turn) && used <= batchBytes; n++ {
		h := l.turn[n]
		if h.mayReadAhead() {
			used += h.reg.src.readAhead(l.buffers.in[used : used+BufferSize])
		}
	}
	l.batch = l.turn[:n]
	l.turn = l.turn[n:]
}

// mayReadAhead reports whether the half's next step is a read into an empty buffer. The bytes have to be copied there,
// which does not pay if they are as many as in its last turn.
func (h *Half) mayReadAhead() bool {
	if h.done {
		return false
	}
	hasPendingInput := h.buf != nil || h.partial != nil || h.largeFrame != nil
	return !hasPendingInput && h.reg.unsent == nil && h.reg.bytesRead <= maxBatchedWrite
}

// borrowReadAheadBuffer makes what was read ahead the half's buffer, and returns its size. That saves two copies of a
// response's records. Requests are not worth it: they are small, and often wait for a policy.
func (h *Half) borrowReadAheadBuffer() (bufferedBytes int) {
	src := h.reg.src
	n := len(src.ahead.bytes)
	readsPlaintextResponses := h.side == Broker && h.srcTLS == nil
	if n == 0 || n > maxBatchedWrite || !readsPlaintextResponses {
		return 0
	}
	h.buf = (*[BufferSize]byte)(src.ahead.bytes[:BufferSize])
	h.borrowed = true
	h.reg.bytesRead += n
	src.ahead = readResult{}
	return n
}

// mayDeferFlush reports whether the half's next flush can wait for the end of the batch. An unfinished frame has a
// deadline, which must not run while the half waits for its destination.
func (h *Half) mayDeferFlush() bool {
	size := h.r - h.sent
	isSmallWrite := size > 0 && size <= maxBatchedWrite
	hasUnfinishedFrame := h.r != h.w || h.largeFrame != nil || h.hasDeadline
	return !h.reg.detached && isSmallWrite && !hasUnfinishedFrame
}

// deferFlushToBatch puts off the flush until the end of the batch. The half must do nothing until then.
func (h *Half) deferFlushToBatch() error {
	b := h.reg.loop.buffers
	p := h.buf[h.sent:h.r]
	start := len(b.out)
	h.sent = h.r

	add := func(p []byte) error {
		b.out = append(b.out, p...)
		return nil
	}
	switch {
	case h.dstTLS != nil:
		if err := h.dstTLS.encryptAndSend(p, add); err != nil {
			return h.wrapWriteError(err)
		}
		p = b.out[start:]
	case !h.borrowed:
		b.out = append(b.out, p...)
		p = b.out[start:]
	}

	b.sends = append(b.sends, batchedSend{half: h, fd: h.reg.dst.fd, bytes: p, frames: h.completedFrames})
	h.completedFrames = 0
	return nil
}

// sendDeferredWrites sends what the halves of a batch have left for it. A half whose socket does not take all sends the
// rest itself.
func (l *eventLoop) sendDeferredWrites() {
	b := l.buffers
	if b == nil {
		return
	}

	for rest := b.sends; len(rest) > 0; {
		rest = rest[l.trySends(rest):]
	}

	for _, s := range b.sends {
		h := s.half
		h.socketCalls++
		switch {
		case s.sent < len(s.bytes):
			h.completedFrames = s.frames
			h.reg.unsent = &unsentWrite{bytes: slices.Clone(s.bytes[s.sent:]), err: s.err}
			l.queueForNextIteration(h)
		case s.frames > 0:
			h.handler.Written(s.frames)
		}
	}

	clear(b.sends)
	b.sends = b.sends[:0]
	b.out = b.out[:0]
	l.buffers = nil

	if !b.lent {
		batchPool.Put(b)
	}
}

// trySends tries the first of the sends, or more, and returns how many.
func (l *eventLoop) trySends(sends []batchedSend) (sendsTried int) {
	if len(sends) >= minSubmitted {
		if l.aio == nil {
			l.aio = new(aio)
		}
		if tried := l.aio.submitWrites(sends); tried > 0 {
			return tried
		}
	}
	s := &sends[0]
	s.sent, s.err = trySend(s.fd, s.bytes)
	return 1
}

// unsentWrite is what is left of a batchedSend.
type unsentWrite struct {
	bytes []byte
	err   error // nil: the socket was full
}

// sendBatchRemainder completes the half's last batchedSend, if necessary.
func (h *Half) sendBatchRemainder() error {
	u := h.reg.unsent
	if u == nil {
		return nil
	}

	h.reg.unsent = nil
	if u.err == nil {
		u.err = h.sendToDestination(u.bytes)
	}
	if u.err != nil {
		return h.wrapWriteError(u.err)
	}
	return h.Flush()
}
