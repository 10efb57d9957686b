package relay

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Sizes in bytes.
const (
	BufferSize    = 64 << 10  // bytes in the buffer that a half reads into
	CopyThreshold = 256 << 10 // if more than this is left of a frame, it is copied through a larger buffer
)

var bufferPool = sync.Pool{New: func() any { return new([BufferSize]byte) }}

// Action is what happens to a frame. It is decided from the first bytes of the frame.
type Action uint8

// The actions.
const (
	Undecided Action = iota // more bytes are needed to decide
	Forward                 // forward as it arrives, whatever its size
	Buffer                  // keep the whole frame in memory
	Stream                  // only the structure matters: buffer the frame if it fits, else process it while it streams
)

// nextStep is what a half has to do after it has scanned its buffer.
type nextStep uint8

const (
	readMore   nextStep = iota
	copyRest            // copy the rest of a large frame without looking at it
	streamRest          // process the frame at the start of the buffer while it streams
)

// Results of Handler.HandleFrame. They differ only in that KeepFrame is nil.
var (
	KeepFrame []byte     // sends the original
	DropFrame = []byte{} // sends nothing
)

// Handler decides what happens to the frames of one direction. Its methods may run on an event loop: before one waits,
// it must call the half's PrepareWait.
type Handler interface {
	// HeaderSize is the least number of bytes that BeginFrame needs, including the size prefix.
	HeaderSize() int
	// Check checks the size prefix, and the first bytes of the frame as far as they have arrived.
	Check(first []byte, size int32) error
	// BeginFrame decides what to do with a frame. p is what has arrived so far, at least the header. It is called again
	// with more bytes until it has decided.
	BeginFrame(p []byte, frame int) (Action, error)
	// HandleFrame returns the frame to send instead, or KeepFrame, or DropFrame.
	HandleFrame(frame []byte) ([]byte, error)
	// Stream processes a frame that does not fit in the buffer, through the half's Window.
	Stream(frame int) error
	// Written is called after the last bytes of n frames were written.
	Written(n int)
	// EOF is called when the source has closed, with the action for the frame that is unfinished, if any. It returns
	// whether the bytes of that frame are passed on.
	EOF(unfinished Action) (forward bool)
}

// Half is one direction of a connection. It does not own the sockets: its Conn closes both after both halves have
// returned.
type Half struct {
	conn         *Conn
	src, dst     net.Conn
	side         Side // the peer that src reads from
	handler      Handler
	srcTLS       *tlsSession // TLS on src; nil: no TLS
	dstTLS       *tlsSession // TLS on dst; nil: no TLS
	frameTimeout time.Duration
	reg          registration

	buf         *[BufferSize]byte // nil while the direction waits for input
	borrowed    bool              // buf is a part of a loop's batch, with other halves' input after w
	sent        int               // buf[sent:r] was scanned, but is not written yet
	r, w        int               // buf[r:w] was read, but not scanned yet
	bytesToPass int               // bytes of the current frame that still pass unscanned
	action      Action            // for the frame at r
	frameSize   int               // length of that frame, including the size prefix
	largeFrame  []byte            // a buffered frame that does not fit in buf
	memory      Reservation       // reserved for that frame
	// bytes of the large frame that must have arrived before its deadline is renewed
	requiredProgress        int
	partial                 []byte // an unfinished frame, while there is no buffer
	completedFrames         int    // frames that passed since the last flush
	hasDeadline             bool   // a read deadline is set, for the frame that was unfinished then
	frameEndedSinceDeadline bool
	framesInTurn            int  // frames that have ended in this turn on a loop
	interrupted             bool // the turn was over before all of the buffer was scanned
	done                    bool
	endTimer                *time.Timer // limits how long the connection waits for something after the half has ended
	socketCalls             int         // reads and writes of sockets; for tests
}

// SetHandler sets the half's handler. memory returns the budget for buffered frames.
func (h *Half) SetHandler(handler Handler, memory func() *Budget) {
	h.handler = handler
	h.memory = Reservation{From: memory}
}

// Side returns the peer that the half reads from.
func (h *Half) Side() Side { return h.side }

// Encrypts reports whether the destination speaks TLS.
func (h *Half) Encrypts() bool { return h.dstTLS != nil }

// InFrame reports whether the handler has begun a frame that has not ended.
func (h *Half) InFrame() bool { return h.action != Undecided }

// scanAndFlushOnError handles the frames in the buffer. If one of them fails, the frames before it are still sent.
func (h *Half) scanAndFlushOnError() (nextStep, error) {
	step, err := h.scanFrames()
	if err != nil {
		err = errors.Join(err, h.Flush())
	}
	return step, err
}

// scanFrames looks at the buffer, frame by frame, until it needs more bytes or another way to move them, or its turn is
// over.
func (h *Half) scanFrames() (nextStep, error) {
	for {
		if h.bytesToPass > 0 {
			n := min(h.bytesToPass, h.w-h.r)
			h.r = h.r + n
			h.bytesToPass = h.bytesToPass - n
			if h.bytesToPass >= CopyThreshold {
				return copyRest, nil
			}
			if h.bytesToPass > 0 {
				return readMore, nil
			}
			h.markFrameDone()
		}

		if h.largeFrame != nil {
			if len(h.largeFrame) < h.frameSize {
				return readMore, nil
			}
			if err := h.sendLargeFrame(); err != nil {
				return readMore, err
			}
			continue
		}

		if h.action == Undecided {
			h.interrupted = h.r < h.w && h.mustYieldEventLoop()
			if h.interrupted {
				return readMore, nil
			}
			if ok, err := h.beginFrame(); err != nil || !ok {
				return readMore, err
			}
		}

		switch {
		case h.action == Forward:
			h.bytesToPass = h.frameSize
		case h.frameSize <= h.w-h.r:
			if err := h.handleBufferedFrame(); err != nil {
				return readMore, err
			}
		case h.frameSize <= BufferSize:
			return readMore, nil
		case h.action == Stream:
			return streamRest, nil
		default:
			if err := h.startLargeFrame(); err != nil {
				return readMore, err
			}
		}
	}
}

// beginFrame decides what to do with the frame at r. It returns false if it needs more bytes first.
func (h *Half) beginFrame() (hadEnoughBytes bool, err error) {
	p := h.buf[h.r:h.w]
	if len(p) < 4 {
		return false, nil
	}

	size := int32(binary.BigEndian.Uint32(p))
	if err := h.handler.Check(p, size); err != nil {
		return false, err
	}
	if len(p) < h.handler.HeaderSize() {
		return false, nil
	}

	h.frameSize = int(size) + 4
	act, err := h.handler.BeginFrame(p[:min(len(p), h.frameSize)], h.frameSize)
	if err != nil {
		return false, err
	}
	if act == Undecided && len(p) >= min(h.frameSize, BufferSize) {
		return false, fmt.Errorf("%w: its header does not end within %d bytes", ErrBadFrame, len(p))
	}

	h.action = act
	return act != Undecided, nil
}

// handleBufferedFrame passes the complete frame at r to the handler.
func (h *Half) handleBufferedFrame() error {
	rewritten, err := h.handler.HandleFrame(h.buf[h.r : h.r+h.frameSize])
	if err != nil {
		return err
	}
	if rewritten == nil {
		h.r += h.frameSize
		h.markFrameDone()
		return nil
	}

	if err := h.Flush(); err != nil {
		return err
	}

	h.r += h.frameSize
	h.sent = h.r
	if len(rewritten) > 0 {
		if err := h.Write(rewritten); err != nil {
			return err
		}
	}

	h.markFrameDone()
	return nil
}

func (h *Half) markFrameDone() {
	h.action = Undecided
	h.frameEndedSinceDeadline = true
	h.completedFrames++
	h.framesInTurn++
}

// prepareReadBuffer returns the memory for the next read. All bytes that were scanned must be written before.
func (h *Half) prepareReadBuffer() ([]byte, error) {
	h.cloneBorrowedBuffer()
	if h.largeFrame != nil {
		if len(h.largeFrame) == cap(h.largeFrame) {
			if err := h.growLargeFrame(); err != nil {
				return nil, err
			}
		}
		return h.largeFrame[len(h.largeFrame):min(cap(h.largeFrame), h.frameSize)], nil
	}

	if h.r > 0 {
		h.w = copy(h.buf[:], h.buf[h.r:h.w])
		h.r = 0
		h.sent = 0
	}
	return h.buf[h.w:], nil
}

// commitRead records that n bytes were read into the memory from prepareReadBuffer.
func (h *Half) commitRead(n int) {
	if h.largeFrame != nil {
		h.largeFrame = h.largeFrame[:len(h.largeFrame)+n]
		return
	}
	h.w += n
}

// Flush writes the bytes that were scanned, and tells the handler which frames are complete.
func (h *Half) Flush() error {
	if h.buf != nil && h.sent < h.r {
		p := h.buf[h.sent:h.r]
		h.sent = h.r
		if err := h.Write(p); err != nil {
			return err
		}
	}

	if h.completedFrames > 0 {
		h.handler.Written(h.completedFrames)
		h.completedFrames = 0
	}
	return nil
}

// Write sends p to the destination. An error names the side that failed.
func (h *Half) Write(p []byte) error {
	h.socketCalls++
	if h.dstTLS != nil {
		return h.wrapWriteError(h.writeEncrypted(p))
	}
	return h.wrapWriteError(h.sendToDestination(p))
}

func (h *Half) wrapWriteError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("write to %w: %w", h.side.Other(), err)
}

// processBuffer handles everything in the buffer. streamed is true if it had to read the rest of a large frame for
// that.
func (h *Half) processBuffer() (streamedLargeFrame bool, err error) {
	step, err := h.scanAndFlushOnError()
	for err == nil && step != readMore {
		streamedLargeFrame = true
		err = h.streamOrCopyLargeFrame(step)
		if err == nil {
			step, err = h.scanAndFlushOnError()
		}
	}
	return streamedLargeFrame, err
}

// WriteBack sends p to the source. The other half must not write meanwhile.
func (h *Half) WriteBack(p []byte) error {
	if h.srcTLS != nil {
		return h.srcTLS.encryptAndSend(p, h.sendToSource)
	}
	return h.sendToSource(p)
}
