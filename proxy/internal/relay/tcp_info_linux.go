package relay

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// tcpInfo returns what the kernel knows of a connection. It is zero if the kernel does not tell.
func tcpInfo(c net.Conn) (info unix.TCPInfo) {
	look := func(fd int) error {
		found, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			info = *found
		}
		return err
	}
	switch c := c.(type) {
	case *socket:
		_ = c.use(look)
	case *net.TCPConn:
		if raw, err := c.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { _ = look(int(fd)) })
		}
	}
	return info
}

// wasReset reports whether the peer has reset the connection. It does not read from it.
func wasReset(c net.Conn) bool { return tcpInfo(c).State == unix.BPF_TCP_CLOSE }

// unanswered returns for how long a peer has sent no TCP acknowledgement, if it has missed several in a row. Otherwise it
// returns 0.
func unanswered(c net.Conn) time.Duration {
	const misses = 4 // take at least 3 s, and are very rare on a network that only loses some packets
	info := tcpInfo(c)
	if info.Retransmits < misses && info.Probes < misses {
		return 0
	}
	return time.Duration(info.Last_ack_recv) * time.Millisecond
}
