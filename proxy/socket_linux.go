package proxy

import (
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// socket is one end of a connection on a loop. Go's poller does not watch its descriptor. The connection owns it. Only
// the half on the loop reads and writes. All other methods may be called from any goroutine.
type socket struct {
	late atomic.Bool // the read deadline has passed

	mu     sync.Mutex // guards the fields below, so that no call uses a descriptor that was closed and reused
	fd     int
	closed bool
	timer  *time.Timer // for the read deadline; nil until one is set
	until  time.Time   // the read deadline; zero: none
}

// use calls f with the descriptor, or returns an error if it is closed.
func (s *socket) use(f func(fd int) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	return f(s.fd)
}

// Close closes the descriptor.
func (s *socket) Close() error {
	return s.use(func(fd int) error {
		s.closed = true
		if s.timer != nil {
			s.timer.Stop()
		}
		return os.NewSyscallError("close", syscall.Close(fd))
	})
}

// CloseRead ends reading, which wakes the loop.
func (s *socket) CloseRead() error { return s.shutdown(syscall.SHUT_RD) }

// CloseWrite sends a FIN.
func (s *socket) CloseWrite() error { return s.shutdown(syscall.SHUT_WR) }

func (s *socket) shutdown(how int) error {
	return s.use(func(fd int) error { return os.NewSyscallError("shutdown", syscall.Shutdown(fd, how)) })
}

// SetLinger works like (*net.TCPConn).SetLinger.
func (s *socket) SetLinger(sec int) error {
	return s.use(func(fd int) error {
		return os.NewSyscallError("setsockopt", syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1, Linger: int32(sec)}))
	})
}

// SetReadDeadline sets the time by which input must arrive. The zero time removes it. When it passes, reading ends and
// late is set.
func (s *socket) SetReadDeadline(t time.Time) error {
	return s.use(func(int) error {
		s.until = t
		switch {
		case t.IsZero():
		case s.timer == nil:
			s.timer = time.AfterFunc(time.Until(t), s.expire)
		default:
			s.timer.Reset(time.Until(t))
		}
		return nil
	})
}

func (s *socket) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.until.IsZero() || time.Now().Before(s.until) {
		return
	}
	s.late.Store(true)
	syscall.Shutdown(s.fd, syscall.SHUT_RD)
}

// SetDeadline accepts only a time in the past, which ends reading. Nothing on a loop waits for a write.
func (s *socket) SetDeadline(t time.Time) error {
	if t.IsZero() || time.Now().Before(t) {
		return errors.ErrUnsupported
	}
	return s.CloseRead()
}

// SetWriteDeadline is not supported. Like the methods below, it exists only to implement net.Conn.
func (s *socket) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// Read is not supported; see SetWriteDeadline.
func (s *socket) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// Write is not supported; see SetWriteDeadline.
func (s *socket) Write([]byte) (int, error) { return 0, errors.ErrUnsupported }

// LocalAddr is not supported; see SetWriteDeadline.
func (s *socket) LocalAddr() net.Addr { return nil }

// RemoteAddr is not supported; see SetWriteDeadline.
func (s *socket) RemoteAddr() net.Addr { return nil }

// conn returns a *net.TCPConn with a duplicate of the descriptor.
func (s *socket) conn() (c net.Conn, err error) {
	err = s.use(func(fd int) error {
		d, err := dup(fd)
		if err != nil {
			return err
		}
		f := os.NewFile(uintptr(d), "socket")
		defer f.Close()
		c, err = net.FileConn(f)
		return err
	})
	return c, err
}

// onLoop prepares h to run on a loop.
func (h *half) onLoop(c *conn, src, dst *socket) {
	h.src, h.dst = src, dst
	h.in.epoll = true
	h.leave = func() error { return c.detach(h) }
	h.send = func(p []byte) error {
		n, err := trySend(dst.fd, p)
		if err != nil || n == len(p) {
			return err
		}
		if err := h.leave(); err != nil {
			return err
		}
		_, err = h.dst.Write(p[n:])
		return err
	}
}

// sendBack is writeBack on the socket itself, below TLS.
func (h *half) sendBack(p []byte) error {
	if src, onLoop := h.src.(*socket); onLoop {
		n, err := trySend(src.fd, p)
		if err != nil || n == len(p) {
			return err
		}
		if err := h.leave(); err != nil {
			return err
		}
		p = p[n:]
	}
	_, err := h.src.Write(p)
	return err
}

// offLoop prepares h to run on its own goroutine.
func (h *half) offLoop(src, dst net.Conn) error {
	h.src, h.dst, h.leave, h.in, h.deadline = src, dst, nil, inq{}, false
	if h.opens != nil {
		h.opens.Conn = src
	}
	var err error
	h.send, err = sender(dst)
	return err
}

// detach takes the connection off its loop, because h has to wait. From then on, the calling goroutine serves only h.
func (c *conn) detach(h *half) error {
	l := c.loop
	client, err := c.ends.client.(*socket).conn()
	if err != nil {
		return err
	}
	broker, err := c.ends.broker.(*socket).conn()
	if err != nil {
		client.Close()
		return err
	}
	l.drop(c)
	old := c.ends
	c.loop = nil
	c.swap(client, broker)
	old.client.Close()
	old.broker.Close()
	l.turn = slices.DeleteFunc(l.turn, func(r ready) bool { return r.c == c }) // events of the other half
	l.work.Add(1)
	go l.run()
	err = errors.Join(c.up.offLoop(client, broker), c.down.offLoop(broker, client))
	other := c.up
	if h == c.up {
		other = c.down
	}
	if !other.over {
		go c.direction(other)
	}
	return err
}

// swap replaces both ends of the connection by duplicates of their sockets.
func (c *conn) swap(client, broker net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ends.client, c.ends.broker = client, broker
	select {
	case <-c.failed: // the duplicates share the shutdown, but not the deadline
		client.SetDeadline(time.Unix(1, 0))
		broker.SetDeadline(time.Unix(1, 0))
	default:
	}
}

// leaveLoop removes a connection from its loop when it ends there.
func (c *conn) leaveLoop() {
	if c.loop != nil {
		c.loop.drop(c)
	}
}
