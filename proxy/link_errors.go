package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
)

// Errors that end a connection.
var (
	errBadFrame = errors.New("bad frame")
	errBuffered = errors.New("out of buffer memory (protocol.max_buffered)")
	errSlow     = errors.New("too slow (protocol.header_timeout)")
	errClosed   = errors.New("connection closed")
)

// side names a peer. Errors wrap it, to say which peer they concern.
type side string

// The sides.
const (
	clientSide side = "client"
	brokerSide side = "broker"
)

// Error implements error.
func (s side) Error() string { return string(s) }

// other returns the opposite side.
func (s side) other() side {
	if s == clientSide {
		return brokerSide
	}
	return clientSide
}

// isDisconnect reports whether err is an ordinary end of a connection: a reset, a broken pipe, a closed socket.
func isDisconnect(err error) bool {
	for _, e := range []error{syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed, os.ErrDeadlineExceeded, io.ErrUnexpectedEOF, errClosed, context.Canceled, syscall.ENOTCONN} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
