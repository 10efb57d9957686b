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
// time-out on each connection to a silent broker. The client must read only while it expects an answer.
func (h *Health) Watch(c net.Conn) net.Conn {
	w := &watchedConn{Conn: c, health: h}
	w.overdue = time.AfterFunc(overdueAfter, w.check)
	w.overdue.Stop()
	return w
}

type watchedConn struct {
	net.Conn
	health *Health

	mu        sync.Mutex
	overdue   *time.Timer
	reading   bool
	abandoned bool
}

// Read implements net.Conn.
func (w *watchedConn) Read(p []byte) (int, error) {
	w.mu.Lock()
	w.reading = true
	w.overdue.Reset(overdueAfter)
	w.mu.Unlock()

	n, err := w.Conn.Read(p)
	if n > 0 {
		w.health.Answered()
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.reading = false
	w.overdue.Stop()
	if w.abandoned && errors.Is(err, os.ErrDeadlineExceeded) { // clients retry after the kernel's own time-out
		err = &net.OpError{Op: "read", Net: "tcp", Addr: w.RemoteAddr(), Err: os.NewSyscallError("read", syscall.ETIMEDOUT)}
	}
	return n, err
}

func (w *watchedConn) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.health.monitor
	switch {
	case !w.reading:
	case w.health.SilentFor(m.cfg.Timeout):
		w.abandoned = true
		_ = w.SetReadDeadline(time.Now()) // it fails only for a closed connection, whose read ends anyway
	default:
		w.health.Suspect()
		w.overdue.Reset(max(m.cfg.Timeout-w.health.Silence(), HedgeDelay))
	}
}
