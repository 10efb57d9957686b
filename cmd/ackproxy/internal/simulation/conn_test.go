//go:build simulation

package simulation

import (
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// packet has data, or the error with which a stream ends.
type packet struct {
	due  time.Time
	data []byte
	err  error
}

// conn is one end of a connection.
type conn struct {
	network    *network
	route      route
	local      netip.AddrPort
	peer       *conn
	hasDialled bool
	changed    chan struct{} // wakes the reader

	inbox                             []packet
	deadline                          time.Time
	isClosed, isBroken, resetsAtClose bool
}

func (c *conn) wake() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *conn) send(p packet) {
	if c.isBroken || c.isClosed {
		return
	}
	p.due = time.Now().Add(c.network.latency())
	to := c.peer
	if to.isClosed || to.isBroken { // its kernel no longer knows the connection
		to = c
		p = packet{due: p.due, err: syscall.ECONNRESET}
	}
	to.inbox = append(to.inbox, p)
	to.wake()
}

func (c *conn) failure(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(p []byte) (int, error) {
	for {
		n, retryAt, err := c.tryRead(p)
		switch {
		case n > 0 || err != nil || len(p) == 0:
			return n, err
		case retryAt.IsZero():
			<-c.changed
		default:
			timer := time.NewTimer(time.Until(retryAt))
			select {
			case <-c.changed:
			case <-timer.C:
			}
			timer.Stop()
		}
	}
}

func (c *conn) tryRead(p []byte) (n int, retryAt time.Time, err error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	now := time.Now()
	switch {
	case c.isClosed:
		return 0, now, c.failure("read", net.ErrClosed)
	case c.isBroken:
		return 0, now, c.failure("read", os.NewSyscallError("read", syscall.ECONNRESET))
	case !c.deadline.IsZero() && !now.Before(c.deadline):
		return 0, now, c.failure("read", os.ErrDeadlineExceeded)
	case len(c.inbox) == 0:
		return 0, c.deadline, nil
	}
	if b := c.network.blockOn(c.route); b != nil && b.isSilent {
		return 0, c.deadline, nil
	}

	first := &c.inbox[0]
	switch {
	case first.due.After(now):
		return 0, first.due, nil
	case first.err == io.EOF:
		return 0, now, io.EOF
	case first.err != nil:
		return 0, now, c.failure("read", os.NewSyscallError("read", first.err))
	}
	n = copy(p, first.data)
	first.data = first.data[n:]
	if len(first.data) == 0 {
		c.inbox = c.inbox[1:]
	}
	return n, now, nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	switch {
	case c.isClosed:
		return 0, c.failure("write", net.ErrClosed)
	case c.isBroken:
		return 0, c.failure("write", os.NewSyscallError("write", syscall.EPIPE))
	case len(p) > 0:
		c.send(packet{data: slices.Clone(p)})
	}
	return len(p), nil
}

func (c *conn) CloseWrite() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.send(packet{err: io.EOF})
	return nil
}

func (c *conn) Close() error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.resetsAtClose {
		c.send(packet{err: syscall.ECONNRESET})
	} else {
		c.send(packet{err: io.EOF})
	}
	c.isClosed = true
	c.wake()
	c.network.conns = slices.DeleteFunc(c.network.conns, func(other *conn) bool { return other == c })
	return nil
}

func (c *conn) SetLinger(seconds int) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.resetsAtClose = seconds == 0
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	c.deadline = t
	c.wake()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *conn) SetWriteDeadline(time.Time) error { return nil }
func (c *conn) LocalAddr() net.Addr              { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr             { return net.TCPAddrFromAddrPort(c.peer.local) }
