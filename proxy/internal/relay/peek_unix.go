//go:build unix

package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"
)

// SpeaksTLS reports whether a client begins with a TLS handshake. It looks at the first byte without consuming it. No
// Kafka client begins with that byte.
func SpeaksTLS(ctx context.Context, c net.Conn) (bool, error) {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return false, err
	}

	stop := context.AfterFunc(ctx, func() { c.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	var first [1]byte
	failed := raw.Read(func(fd uintptr) bool {
		var n int
		n, _, err = syscall.Recvfrom(int(fd), first[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		if n == 0 && err == nil {
			err = io.ErrUnexpectedEOF // health checks connect and close again
		}
		return err != syscall.EAGAIN && err != syscall.EINTR
	})

	const handshake = 0x16 // the type of the first record of every TLS connection
	return first[0] == handshake, errors.Join(failed, err)
}
