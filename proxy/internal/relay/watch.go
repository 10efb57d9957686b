package relay

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"
)

// clientCheckInterval is how often the proxy checks that a client is still there while its connection waits for a
// policy, a delay, or room in the queue. Nothing reads from the client during that time.
const clientCheckInterval = 500 * time.Millisecond

// WatchContext returns a context for a decision that may take time. The context ends when the connection fails, or soon
// after the client has reset it. A FIN from the client does not end it: the decision is completed, and the request is
// forwarded. Most decisions arrive before the first check of the client.
func (c *Conn) WatchContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	w := &clientWatch{conn: c, cancel: cancel}
	c.watching.Store(w)
	select {
	case <-c.failed: // Fail ran before it could see w
		cancel()
	default:
		w.scheduleCheck(clientCheckInterval)
	}
	return ctx, w.stop
}

// WatchForReset checks the client regularly, and fails the connection if the client has reset it, until stop is called.
func (c *Conn) WatchForReset() (stop func()) {
	w := &clientWatch{conn: c}
	w.scheduleCheck(clientCheckInterval)
	return w.stop
}

// clientWatch checks a client while its connection waits for something else.
type clientWatch struct {
	conn   *Conn
	cancel context.CancelFunc // ends the context of a decision; nil if no decision is awaited

	mu      sync.Mutex
	timer   *time.Timer // nil: stopped
	stopped bool
}

func (w *clientWatch) scheduleCheck(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		w.timer = time.AfterFunc(d, w.checkForReset)
	}
}

func (w *clientWatch) checkForReset() {
	if wasReset(w.conn.Up.src) {
		w.conn.Fail(errReset)
		return
	}
	w.scheduleCheck(clientCheckInterval)
}

func (w *clientWatch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.timer != nil {
		w.timer.Stop()
	}
	if w.cancel != nil {
		w.cancel()
		w.conn.watching.CompareAndSwap(w, nil)
	}
}

// ClientHasClosed reports whether the client is known to have closed its side, even if that was not read yet.
func (c *Conn) ClientHasClosed() bool { return peerHasClosed(c.Up.src) }

// errReset is the error that a read from the client would return if the proxy were reading.
var errReset = fmt.Errorf("read from %w: %w", Client, syscall.ECONNRESET)

// Delay makes h wait for d. It ends early if the connection fails, or soon after the client has reset it. The delayed
// data is then not sent.
func (h *Half) Delay(d time.Duration) error { return h.DelayUnless(nil, d) }

// DelayUnless is like Delay, but returns nil as soon as interrupt is closed.
func (h *Half) DelayUnless(interrupt <-chan struct{}, d time.Duration) error {
	c := h.conn
	if err := h.PrepareWait(); err != nil {
		return err
	}
	defer c.WatchForReset()()

	t := time.NewTimer(d)
	defer t.Stop()

	select {
	case <-c.failed:
		return ErrClosed
	case <-t.C:
	case <-interrupt:
	}

	if wasReset(c.Up.src) { // the client may have reset the connection since the last check
		return errReset
	}
	return nil
}
