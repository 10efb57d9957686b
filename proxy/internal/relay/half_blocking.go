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
		if h.buf != nil || h.large != nil {
			if p, err = h.readBuffer(); err != nil {
				return err
			}
		}
		n, readErr := h.read(p)
		if n > 0 {
			straight := h.buf != nil || h.large != nil
			h.unpark()
			if !straight {
				copy(h.buf[h.w:], p[:n])
			}
			h.received(n)
			if _, err := h.process(); err != nil {
				return err
			}
			if err := h.Flush(); err != nil {
				return err
			}
			if n == len(p) && h.large == nil { // there is probably more to read, so keep the buffer
				err = h.clearMetDeadline()
			} else {
				err = h.park()
			}
			if err != nil {
				return err
			}
		}
		if readErr != nil {
			return h.sourceEnded(readErr)
		}
	}
}

// read waits for input.
func (h *Half) read(p []byte) (int, error) {
	if h.srcTLS != nil {
		return h.srcTLS.tls.Read(p)
	}
	return h.src.Read(p)
}

func writeAll(c net.Conn, p []byte) error {
	_, err := c.Write(p)
	return err
}

// sourceEnded handles the end of the source. It returns nil after a clean end.
func (h *Half) sourceEnded(err error) error {
	if errors.Is(err, io.EOF) {
		h.unpark()
		return h.finish()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) && h.deadline {
		return h.tooSlow()
	}
	return fmt.Errorf("read from %w: %w", h.side, err)
}

func (h *Half) tooSlow() error {
	return fmt.Errorf("read from %w: %w: the rest of a frame took longer than %v", h.side, ErrSlow, h.frameTimeout)
}
