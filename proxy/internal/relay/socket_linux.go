package relay

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socket is one end of a connection on a loop. Go's poller does not watch its descriptor. The connection owns it. Only
// its halves read and write. All other methods may be called from any goroutine.
type socket struct {
	reader *Half
	slot   int32 // its number on the loop

	// The goroutine that serves the reader uses these. epoll reports a FIN, so a short read means that the socket is
	// empty.
	mayHaveMore bool // there may be more than the last read has brought
	ahead       readResult

	hungUp   atomic.Bool // epoll has reported a FIN or an error
	timedOut atomic.Bool // the read deadline has passed

	mu           sync.Mutex // guards the fields below, so that no call uses a descriptor that was closed and reused
	fd           int
	closed       bool
	timer        *time.Timer // for the read deadline; nil until one is set
	readDeadline time.Time   // the read deadline; zero: none
}

// readResult is what a loop has read before the reader's turn.
type readResult struct {
	bytes []byte
	err   error
	valid bool
}

// withFD calls f with the descriptor, or returns an error if it is closed.
func (s *socket) withFD(f func(fd int) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	return f(s.fd)
}

// Close closes the descriptor.
func (s *socket) Close() error {
	return s.withFD(func(fd int) error {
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
	return s.withFD(func(fd int) error { return os.NewSyscallError("shutdown", syscall.Shutdown(fd, how)) })
}

// SetLinger works like (*net.TCPConn).SetLinger.
func (s *socket) SetLinger(sec int) error {
	return s.withFD(func(fd int) error {
		return os.NewSyscallError("setsockopt", syscall.SetsockoptLinger(fd, syscall.SOL_SOCKET, syscall.SO_LINGER,
			&syscall.Linger{Onoff: 1, Linger: int32(sec)}))
	})
}

// SetReadDeadline sets the time by which input must arrive. The zero time removes it. When it passes, reading ends and
// timedOut is set.
func (s *socket) SetReadDeadline(t time.Time) error {
	return s.withFD(func(int) error {
		s.readDeadline = t
		switch {
		case t.IsZero():
		case s.timer == nil:
			s.timer = time.AfterFunc(time.Until(t), s.handleReadTimeout)
		default:
			s.timer.Reset(time.Until(t))
		}
		return nil
	})
}

func (s *socket) handleReadTimeout() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.readDeadline.IsZero() || time.Now().Before(s.readDeadline) {
		return
	}
	s.timedOut.Store(true)
	syscall.Shutdown(s.fd, syscall.SHUT_RD)
}

// SetDeadline accepts only a time in the past, which ends reading. A half that waits to write ends with its connection.
func (s *socket) SetDeadline(t time.Time) error {
	if t.IsZero() || time.Now().Before(t) {
		return errors.ErrUnsupported
	}
	return s.CloseRead()
}

// SetWriteDeadline is not supported. Like the methods below, it exists only to implement net.Conn.
func (s *socket) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }

// Write is not supported; see SetWriteDeadline.
func (s *socket) Write([]byte) (int, error) { return 0, errors.ErrUnsupported }

// LocalAddr is not supported; see SetWriteDeadline.
func (s *socket) LocalAddr() net.Addr { return nil }

// RemoteAddr is not supported; see SetWriteDeadline.
func (s *socket) RemoteAddr() net.Addr { return nil }

// readAhead reads into p for the next call of readNonBlocking, which must have room for all of it. It returns the size.
func (s *socket) readAhead(p []byte) (bytesRead int) {
	n, err := s.recvFromKernel(p)
	s.ahead = readResult{bytes: p[:n], err: err, valid: true}
	return n
}

// readNonBlocking reads what has arrived, without waiting. mayHaveMore is true if there may be more. n is 0 at the end
// of the input.
func (s *socket) readNonBlocking(p []byte) (n int, mayHaveMore bool, err error) {
	if s.ahead.valid {
		n = copy(p, s.ahead.bytes)
		err = s.ahead.err
		s.ahead = readResult{}
	} else {
		n, err = s.recvFromKernel(p)
	}
	s.reader.reg.bytesRead += n
	return n, s.mayHaveMore, err
}

func (s *socket) recvFromKernel(p []byte) (bytesRead int, err error) {
	for {
		s.reader.socketCalls++
		n, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, uintptr(s.fd), uintptr(unsafe.Pointer(&p[0])),
			uintptr(len(p)), syscall.MSG_DONTWAIT, 0, 0)
		s.mayHaveMore = errno == 0 && (int(n) == len(p) || s.hungUp.Load())

		switch errno {
		case 0:
			return int(n), nil
		case syscall.EAGAIN:
			return 0, errWouldBlock
		case syscall.EINTR:
		default:
			return 0, os.NewSyscallError("recvfrom", errno)
		}
	}
}

// Read waits for input. Only the half that reads from the socket may call it.
func (s *socket) Read(p []byte) (int, error) {
	s.reader.detachIfMustYieldEventLoop()
	for {
		n, _, err := s.readNonBlocking(p)
		if n == 0 && err == nil {
			return 0, io.EOF
		}
		if err != errWouldBlock {
			return n, err
		}
		if err := s.reader.awaitInput(); err != nil {
			return 0, err
		}
	}
}

// trySend writes as much as the socket takes without waiting. That may be nothing.
func trySend(fd int, p []byte) (bytesSent int, err error) {
	for {
		n, _, errno := syscall.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&p[0])),
			uintptr(len(p)),
			syscall.MSG_DONTWAIT|syscall.MSG_NOSIGNAL, 0, 0)
		switch errno {
		case 0:
			return int(n), nil
		case syscall.EAGAIN:
			return 0, nil
		case syscall.EINTR:
		default:
			return 0, os.NewSyscallError("sendto", errno)
		}
	}
}
