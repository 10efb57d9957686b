package relay

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tcpInfo returns what the kernel knows of a connection. It is zero if the kernel does not tell.
func tcpInfo(c net.Conn) (info unix.TCPInfo) {
	withConnFD(c, func(fd int) error {
		found, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			info = *found
		}
		return err
	})
	return info
}

// withConnFD calls f with the descriptor of a connection, unless that is closed or has none.
func withConnFD(c net.Conn, f func(fd int) error) {
	switch c := c.(type) {
	case *socket:
		_ = c.withFD(f)
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = f(int(fd)) })
		}
	}
}

// wasReset reports whether the peer has reset the connection. It does not read from it.
func wasReset(c net.Conn) bool { return tcpInfo(c).State == unix.BPF_TCP_CLOSE }

// peerHasClosed reports whether the peer has closed or reset the connection. It does not read from it.
func peerHasClosed(c net.Conn) bool {
	state := tcpInfo(c).State
	return state == unix.BPF_TCP_CLOSE_WAIT || state == unix.BPF_TCP_CLOSE
}

// tcpUnresponsiveFor returns for how long a peer has sent no TCP acknowledgement, if it has missed several in a row.
// Otherwise it returns 0.
func tcpUnresponsiveFor(c net.Conn) time.Duration {
	const misses = 4 // take at least 3 s, and are very rare on a network that only loses some packets
	info := tcpInfo(c)
	if info.Retransmits < misses && info.Probes < misses {
		return 0
	}
	return time.Duration(info.Last_ack_recv) * time.Millisecond
}

// tcpIdleFor returns for how long no data has passed in either direction, or 0 if the kernel does not tell.
func tcpIdleFor(c net.Conn) time.Duration {
	info := tcpInfo(c)
	return time.Duration(min(info.Last_data_sent, info.Last_data_recv)) * time.Millisecond
}

// enableFastKeepAlive sends a keep-alive probe after each idle second. The kernel gives the peer as much time as
// before.
func enableFastKeepAlive(c net.Conn) {
	withConnFD(c, func(fd int) error {
		return errors.Join(
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, 90),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 1),
			unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 1))
	})
}
