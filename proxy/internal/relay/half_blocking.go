package relay

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
)

// Run forwards until the source ends, with blocking reads. It is for connections that no loop can serve, as on
// systems other than Linux. While it waits for input, it holds a few hundred bytes instead of a full buffer.
func (h *Half) Run() error {
	var first [512]byte
	for {
		p := first[:min(len(first), BufferSize-len(h.partial))]
		err := error(nil)
		if h.buf != nil || h.largeFrame != nil {
			if p, err = h.prepareReadBuffer(); err != nil {
				return err
			}
		}

		n, readErr := h.readBlocking(p)
		if n > 0 {
			straight := h.buf != nil || h.largeFrame != nil
			h.acquireBuffer()
			if !straight {
				copy(h.buf[h.w:], p[:n])
			}

			h.commitRead(n)
			if _, err := h.processBuffer(); err != nil {
				return err
			}
			if err := h.Flush(); err != nil {
				return err
			}

			if n == len(p) && h.largeFrame == nil { // there is probably more to read, so keep the buffer
				err = h.clearFrameDeadlineIfMet()
			} else {
				err = h.flushAndPark()
			}
			if err != nil {
				return err
			}
		}

		if readErr != nil {
			return h.handleSourceEnd(readErr)
		}
	}
}

// readBlocking waits for input.
func (h *Half) readBlocking(p []byte) (bytesRead int, err error) {
	if h.srcTLS != nil {
		return h.srcTLS.tls.Read(p)
	}
	return h.src.Read(p)
}

func writeAll(c net.Conn, p []byte) error {
	_, err := c.Write(p)
	return err
}

// handleSourceEnd handles the end of the source. It returns nil after a clean end.
func (h *Half) handleSourceEnd(err error) error {
	if errors.Is(err, io.EOF) {
		h.acquireBuffer()
		return h.finishAtEOF()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && h.hasDeadline {
		return h.frameTimeoutError()
	}
	return fmt.Errorf("read from %w: %w", h.side, err)
}

func (h *Half) frameTimeoutError() error {
	return fmt.Errorf("read from %w: %w: the rest of a frame took longer than %v", h.side, ErrSlow, h.frameTimeout)
}
