package relay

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
	ErrBadFrame = errors.New("bad frame")
	ErrBuffered = errors.New("out of buffer memory (protocol.max_buffered)")
	ErrSlow     = errors.New("too slow (protocol.header_timeout)")
	ErrClosed   = errors.New("connection closed")
)

// Side names a peer. Errors wrap it, to say which peer they concern.
type Side string

// The sides.
const (
	Client Side = "client"
	Broker Side = "broker"
)

// Error implements error.
func (s Side) Error() string { return string(s) }

// Other returns the opposite side.
func (s Side) Other() Side {
	if s == Client {
		return Broker
	}
	return Client
}

// IsDisconnect reports whether err is an ordinary end of a connection: a reset, a broken pipe, a closed socket.
func IsDisconnect(err error) bool {
	for _, e := range []error{syscall.ECONNRESET, syscall.EPIPE, net.ErrClosed, os.ErrDeadlineExceeded,
		io.ErrUnexpectedEOF, ErrClosed, context.Canceled, syscall.ENOTCONN} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}
