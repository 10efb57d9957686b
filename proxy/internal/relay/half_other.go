//go:build !linux

package relay

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// seat is used on Linux only.
type seat struct{}

func (h *Half) Detach()                 {}
func (h *Half) send(p []byte) error     { return writeAll(h.dst, p) }
func (h *Half) sendLast(p []byte) error { return writeAll(h.dst, p) }
func (h *Half) sendBack(p []byte) error { return writeAll(h.src, p) }

func (h *Half) relay(n int) error {
	if err := h.flush(); err != nil {
		return err
	}
	return h.relayConn(n)
}

// SpeaksTLS is not supported here: it could not look at the first byte without consuming it.
func SpeaksTLS(context.Context, net.Conn) (bool, error) {
	return false, fmt.Errorf("listen.tls.optional: %w on this system", errors.ErrUnsupported)
}

// wasReset cannot tell on this system. The end of the connection is noticed after the wait.
func wasReset(net.Conn) bool { return false }
