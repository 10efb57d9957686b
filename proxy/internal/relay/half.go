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
	BufferSize    = 64 << 10  // of the buffer that a half reads into
	CopyThreshold = 256 << 10 // if more than this is left of a frame, it is copied through a larger buffer
)

var buffers = sync.Pool{New: func() any { return new([BufferSize]byte) }}

// Action is what happens to a frame. It is decided from the first bytes of the frame.
type Action uint8

// The actions.
const (
	Undecided Action = iota // more bytes are needed to decide
	Forward                 // forward as it arrives, whatever its size
	Buffer                  // keep the whole frame in memory
	Stream                  // only the structure matters: buffer the frame if it fits, else process it while it streams
)

// next is what a half has to do after it has scanned its buffer.
type next uint8

const (
	readMore   next = iota
	copyRest        // copy the rest of a large frame without looking at it
	streamRest      // process the frame at the start of the buffer while it streams
)

// Handler decides what happens to the frames of one direction. Its methods may run on an event loop: before one waits,
// it must call the half's PrepareWait.
type Handler interface {
	// HeaderSize is the least number of bytes that BeginFrame needs, including the size prefix.
	HeaderSize() int
	// Check checks the size prefix, and the first bytes of the frame as far as they have arrived.
	Check(first []byte, size int32) error
	// BeginFrame decides what to do with a frame. p is what has arrived so far, at least the header. It is called again with
	// more bytes until it has decided.
	BeginFrame(p []byte, frame int) (Action, error)
	// HandleFrame returns the frame to send instead, or nil to send the original. An empty slice sends nothing.
	HandleFrame(frame []byte) ([]byte, error)
	// Stream processes a frame that does not fit in the buffer, through the half's Window.
	Stream(frame int) error
	// Written is called after the last bytes of n frames were written.
	Written(n int)
	// EOF is called when the source has closed, with the action for the frame that is unfinished, if any. It returns
	// whether the bytes of that frame are passed on.
	EOF(unfinished Action) (forward bool)
}

// Half is one direction of a connection. It does not own the sockets: its Conn closes both after both halves have returned.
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
	skip        int               // bytes of the current frame that still pass unscanned
	act         Action            // for the frame at r
	frame       int               // length of that frame, including the size prefix
	large       []byte            // a buffered frame that does not fit in buf
	memory      Reservation       // reserved for that frame
	due         int               // bytes of the large frame that must have arrived before its deadline is renewed
	partial     []byte            // an unfinished frame, while there is no buffer
	complete    int               // frames that passed since the last flush
	deadline    bool              // a read deadline is set, for the frame that was unfinished then
	passed      bool
	inTurn      int  // frames that have ended in this turn on a loop
	interrupted bool // the turn was over before all of the buffer was scanned
	done        bool
	endTimer    *time.Timer // limits how long the connection waits for something after the half has ended
	calls       int         // reads and writes of sockets; for tests
}

// Handle sets the half's handler. memory returns the budget for buffered frames.
func (h *Half) Handle(d Handler, memory func() *Budget) {
	h.handler = d
	h.memory = Reservation{From: memory}
}

// Side returns the peer that the half reads from.
func (h *Half) Side() Side { return h.side }

// Encrypts reports whether the destination speaks TLS.
func (h *Half) Encrypts() bool { return h.dstTLS != nil }

// InFrame reports whether the handler has begun a frame that has not ended.
func (h *Half) InFrame() bool { return h.act != Undecided }

// scan handles the frames in the buffer. If one of them fails, the frames before it are still sent.
func (h *Half) scan() (next, error) {
	n, err := h.scanFrames()
	if err != nil {
		err = errors.Join(err, h.Flush())
	}
	return n, err
}

// scanFrames looks at the buffer, frame by frame, until it needs more bytes or another way to move them, or its turn is over.
func (h *Half) scanFrames() (next, error) {
	for {
		if h.skip > 0 {
			n := min(h.skip, h.w-h.r)
			h.r = h.r + n
			h.skip = h.skip - n
			if h.skip >= CopyThreshold {
				return copyRest, nil
			}
			if h.skip > 0 {
				return readMore, nil
			}
			h.frameDone()
		}
		if h.large != nil {
			if len(h.large) < h.frame {
				return readMore, nil
			}
			if err := h.sendLarge(); err != nil {
				return readMore, err
			}
			continue
		}
		if h.act == Undecided {
			h.interrupted = h.r < h.w && h.turnOver()
			if h.interrupted {
				return readMore, nil
			}
			if ok, err := h.begin(); err != nil || !ok {
				return readMore, err
			}
		}
		switch {
		case h.act == Forward:
			h.skip = h.frame
		case h.frame <= h.w-h.r:
			if err := h.whole(); err != nil {
				return readMore, err
			}
		case h.frame <= BufferSize:
			return readMore, nil
		case h.act == Stream:
			return streamRest, nil
		default:
			if err := h.startLarge(); err != nil {
				return readMore, err
			}
		}
	}
}

// begin decides what to do with the frame at r. It returns false if it needs more bytes first.
func (h *Half) begin() (bool, error) {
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
	h.frame = int(size) + 4
	act, err := h.handler.BeginFrame(p[:min(len(p), h.frame)], h.frame)
	if err != nil {
		return false, err
	}
	if act == Undecided && len(p) >= min(h.frame, BufferSize) {
		return false, fmt.Errorf("%w: its header does not end within %d bytes", ErrBadFrame, len(p))
	}
	h.act = act
	return act != Undecided, nil
}

// whole passes the complete frame at r to the handler.
func (h *Half) whole() error {
	instead, err := h.handler.HandleFrame(h.buf[h.r : h.r+h.frame])
	if err != nil {
		return err
	}
	if instead == nil {
		h.r += h.frame
		h.frameDone()
		return nil
	}
	if err := h.Flush(); err != nil {
		return err
	}
	h.r += h.frame
	h.sent = h.r
	if len(instead) > 0 {
		if err := h.Write(instead); err != nil {
			return err
		}
	}
	h.frameDone()
	return nil
}

func (h *Half) frameDone() {
	h.act = Undecided
	h.passed = true
	h.complete++
	h.inTurn++
}

// readBuffer returns the memory for the next read. All bytes that were scanned must be written before.
func (h *Half) readBuffer() ([]byte, error) {
	h.ownBuffer()
	if h.large != nil {
		if len(h.large) == cap(h.large) {
			if err := h.growLarge(); err != nil {
				return nil, err
			}
		}
		return h.large[len(h.large):min(cap(h.large), h.frame)], nil
	}
	if h.r > 0 {
		h.w = copy(h.buf[:], h.buf[h.r:h.w])
		h.r = 0
		h.sent = 0
	}
	return h.buf[h.w:], nil
}

// received notes that n bytes were read into the memory from readBuffer.
func (h *Half) received(n int) {
	if h.large != nil {
		h.large = h.large[:len(h.large)+n]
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
	if h.complete > 0 {
		h.handler.Written(h.complete)
		h.complete = 0
	}
	return nil
}

// Write sends p to the destination. An error names the side that failed.
func (h *Half) Write(p []byte) error {
	h.calls++
	if h.dstTLS != nil {
		return h.writeError(h.writeEncrypted(p))
	}
	return h.writeError(h.send(p))
}

func (h *Half) writeError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("write to %w: %w", h.side.Other(), err)
}

// process handles everything in the buffer. streamed is true if it had to read the rest of a large frame for that.
func (h *Half) process() (streamed bool, err error) {
	n, err := h.scan()
	for err == nil && n != readMore {
		streamed = true
		err = h.passLarge(n)
		if err == nil {
			n, err = h.scan()
		}
	}
	return streamed, err
}

// WriteBack sends p to the source. The other half must not write meanwhile.
func (h *Half) WriteBack(p []byte) error {
	if h.srcTLS != nil {
		return h.srcTLS.encrypt(p, h.sendBack)
	}
	return h.sendBack(p)
}
