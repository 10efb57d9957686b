//go:build !linux

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// inq is used on Linux only.
type inq struct{}

// run forwards until the source ends. It returns nil after a clean end.
func (h *half) run() error {
	defer h.close()
	return h.runConn()
}

func (h *half) relay(n int) error {
	if err := h.flush(); err != nil {
		return err
	}
	return h.relayConn(n)
}

func sender(c net.Conn) (func([]byte) error, error) {
	return func(p []byte) error { _, err := c.Write(p); return err }, nil
}

// speaksTLS is not supported here: it could not look at the first byte without consuming it.
func speaksTLS(context.Context, net.Conn) (bool, error) {
	return false, fmt.Errorf("listen.tls.optional: %w on this system", errors.ErrUnsupported)
}

// wasReset cannot tell on this system. The end of the connection is noticed after the wait.
func wasReset(net.Conn) bool { return false }

// sendBack is writeBack on the socket itself, below TLS.
func (h *half) sendBack(p []byte) error {
	_, err := h.src.Write(p)
	return err
}
