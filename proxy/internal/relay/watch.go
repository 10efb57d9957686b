package relay

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"time"
)

// clientCheckInterval is how often the proxy checks that a client is still there while its connection waits for a policy, a
// delay, or room in the queue. Nothing reads from the client during that time.
const clientCheckInterval = 500 * time.Millisecond

// Watch returns a context for a decision that may take time. The context ends when the connection fails, or soon after
// the client has reset it. A FIN from the client does not end it: the decision is completed, and the request is
// forwarded. Most decisions arrive before the first check of the client.
func (c *Conn) Watch() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{c: c, cancel: cancel}
	c.watching.Store(w)
	select {
	case <-c.failed: // Fail ran before it could see w
		cancel()
	default:
		w.checkIn(clientCheckInterval)
	}
	return ctx, w.stop
}

// Guard checks the client regularly, and fails the connection if the client has reset it, until stop is called.
func (c *Conn) Guard() (stop func()) {
	w := &watch{c: c}
	w.checkIn(clientCheckInterval)
	return w.stop
}

// watch checks a client while its connection waits for something else.
type watch struct {
	c      *Conn
	cancel context.CancelFunc // ends the context of a decision; nil if no decision is awaited

	mu      sync.Mutex
	next    *time.Timer // nil: stopped
	stopped bool
}

func (w *watch) checkIn(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		w.next = time.AfterFunc(d, w.check)
	}
}

func (w *watch) check() {
	if wasReset(w.c.Up.src) {
		w.c.Fail(errReset)
		return
	}
	w.checkIn(clientCheckInterval)
}

func (w *watch) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	if w.next != nil {
		w.next.Stop()
	}
	if w.cancel != nil {
		w.cancel()
		w.c.watching.CompareAndSwap(w, nil)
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
	defer c.Guard()()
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
