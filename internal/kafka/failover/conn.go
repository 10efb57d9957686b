package failover

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// overdueAfter is how long a read waits before the broker is suspected. A long poll then costs a probe, and goes on.
const overdueAfter = 2 * time.Second

// Watch returns a connection whose reads fail once the address is unreachable. Otherwise a client would spend its whole
// timeout on each connection to an unresponsive broker. While the broker is slow, a read may instead outlast its
// deadline by SlowResponseTimeout. The client must read only while it expects a response.
func (h *Health) Watch(c net.Conn) net.Conn {
	w := &watchedConn{Conn: c, health: h}
	w.overdue = time.AfterFunc(overdueAfter, w.checkOverdueRead)
	w.overdue.Stop()
	return w
}

type watchedConn struct {
	net.Conn
	health *Health

	mu            sync.Mutex
	overdue       *time.Timer
	reading       bool
	readStartedAt time.Time
	abandoned     bool
	mayExtend     bool // the read deadline is a timeout, and was not set to interrupt the read
}

// Read implements net.Conn.
func (w *watchedConn) Read(p []byte) (int, error) {
	w.mu.Lock()
	w.reading = true
	w.readStartedAt = time.Now()
	w.overdue.Reset(overdueAfter)
	w.mu.Unlock()

	n, err := w.Conn.Read(p)
	if n == 0 && errors.Is(err, os.ErrDeadlineExceeded) && w.tryExtendDeadlineForSlowBroker() {
		n, err = w.Conn.Read(p)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.reading = false
	w.overdue.Stop()
	if n > 0 {
		w.health.RecordResponse()
		w.health.monitor.recordWait(w.readStartedAt)
	}
	if w.abandoned && errors.Is(err, os.ErrDeadlineExceeded) {
		err = timedOutError(w)
	}
	return n, err
}

// timedOutError returns the error of a read that the kernel has abandoned. Kafka clients retry after it.
func timedOutError(conn net.Conn) error {
	return &net.OpError{
		Op:   "read",
		Net:  "tcp",
		Addr: conn.RemoteAddr(),
		Err:  os.NewSyscallError("read", syscall.ETIMEDOUT),
	}
}

// tryExtendDeadlineForSlowBroker gives a slow broker more time, once per deadline. It reports whether the read should
// continue.
func (w *watchedConn) tryExtendDeadlineForSlowBroker() (keepReading bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.mayExtend || w.abandoned || !w.health.IsSlow() {
		return false
	}
	w.mayExtend = false
	return w.Conn.SetReadDeadline(time.Now().Add(SlowResponseTimeout)) == nil
}

// SetReadDeadline implements net.Conn.
func (w *watchedConn) SetReadDeadline(deadline time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mayExtend = deadline.After(time.Now())
	return w.Conn.SetReadDeadline(deadline)
}

// SetDeadline implements net.Conn.
func (w *watchedConn) SetDeadline(deadline time.Time) error {
	return errors.Join(w.SetReadDeadline(deadline), w.SetWriteDeadline(deadline))
}

func (w *watchedConn) checkOverdueRead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.reading {
		return
	}

	w.health.monitor.recordWait(w.readStartedAt)
	timeout := w.health.stallTimeout()
	if w.health.IsUnresponsiveFor(timeout) {
		w.abandoned = true
		_ = w.Conn.SetReadDeadline(time.Now()) // it fails only for a closed connection, whose read ends anyway
		return
	}
	w.health.Suspect()
	w.overdue.Reset(max(timeout-w.health.SuspectedFor(), HedgeDelay))
}
