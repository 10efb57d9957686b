package failover

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// maxHangUpAttempts is how many connections to one address must end unanswered before that counts. If one of three
// brokers behind a balancer is dead, chance does that once in 6,000 times.
const maxHangUpAttempts = 8

// IsHangUp reports whether an error says that the peer has closed the connection.
func IsHangUp(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) ||
		errors.Is(err, syscall.EPIPE)
}

// DialBalanced connects to an address that may be a balancer. That accepts a connection before it knows whether the
// chosen broker lives, and hangs up if not. So until the first byte of a response, the result connects again, and
// repeats what was written. The first request must therefore be harmless, as ApiVersions is. No attempt begins after
// the time-out.
func DialBalanced(
	ctx context.Context,
	timeout time.Duration,
	connect func(context.Context) (net.Conn, error),
) (net.Conn, error) {
	c := &balancedConn{connect: connect, startedAt: time.Now(), timeout: timeout}
	conn, err := c.dialRetryingHangUps(ctx)
	if err != nil {
		return nil, err
	}
	c.conn = conn
	c.openCtx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return c, nil
}

type balancedConn struct {
	connect   func(context.Context) (net.Conn, error)
	attempts  int // only the reader counts them
	startedAt time.Time
	timeout   time.Duration
	openCtx   context.Context // until Close
	cancel    context.CancelFunc

	mu                          sync.Mutex
	conn                        net.Conn
	hasResponse                 bool
	written                     []byte // before the first response
	readDeadline, writeDeadline time.Time
}

// dialRetryingHangUps also repeats a TLS handshake that ends with a hang-up.
func (c *balancedConn) dialRetryingHangUps(ctx context.Context) (net.Conn, error) {
	for {
		c.attempts++
		conn, err := c.connect(ctx)
		if !c.shouldRedial(err) {
			return conn, err
		}
	}
}

func (c *balancedConn) retryDeadline() time.Time {
	return c.startedAt.Add(c.timeout + DNSWaitSince(c.startedAt))
}

func (c *balancedConn) shouldRedial(err error) bool {
	return IsHangUp(err) && c.attempts < maxHangUpAttempts && time.Now().Before(c.retryDeadline())
}

func (c *balancedConn) currentConn() net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn
}

// Write implements net.Conn. Before the first response, it leaves a hang-up to Read.
func (c *balancedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	conn := c.conn
	hasResponse := c.hasResponse
	if !hasResponse {
		c.written = append(c.written, p...)
	}
	c.mu.Unlock()

	n, err := conn.Write(p)
	if !hasResponse && IsHangUp(err) {
		return len(p), nil
	}
	return n, err
}

// Read implements net.Conn.
func (c *balancedConn) Read(p []byte) (int, error) {
	for {
		n, err := c.currentConn().Read(p)
		hasResponse := c.recordBytesRead(n)
		if hasResponse || !c.shouldRedial(err) {
			return n, err
		}
		if c.reconnectAndResend() {
			continue
		}
		if c.readIsOverdue() {
			return n, os.ErrDeadlineExceeded
		}

		return n, err
	}
}

func (c *balancedConn) recordBytesRead(n int) (hasResponse bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 {
		c.hasResponse = true
		c.written = nil
	}
	return c.hasResponse
}

// reconnectAndResend replaces the connection, and reports whether that has worked.
func (c *balancedConn) reconnectAndResend() (succeeded bool) {
	ctx, cancel := context.WithDeadline(c.openCtx, c.reconnectDeadline())
	defer cancel()

	conn, err := c.dialRetryingHangUps(ctx)
	if err != nil {
		return false
	}

	c.mu.Lock()
	if c.openCtx.Err() != nil {
		c.mu.Unlock()
		conn.Close()
		return false
	}

	c.conn.Close()
	c.conn = conn

	// If one of these fails, so does the next read.
	_ = conn.SetReadDeadline(c.readDeadline)
	_ = conn.SetWriteDeadline(c.writeDeadline)
	request := slices.Clone(c.written)
	c.mu.Unlock()

	_, err = conn.Write(request)
	return err == nil || IsHangUp(err)
}

// reconnectDeadline keeps a read within its deadline, although it may have to dial.
func (c *balancedConn) reconnectDeadline() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.readDeadline.IsZero() && c.readDeadline.Before(c.retryDeadline()) {
		return c.readDeadline
	}
	return c.retryDeadline()
}

func (c *balancedConn) readIsOverdue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.readDeadline.IsZero() && !time.Now().Before(c.readDeadline)
}

// Close implements net.Conn.
func (c *balancedConn) Close() error {
	c.cancel()
	return c.currentConn().Close()
}

// SetDeadline implements net.Conn.
func (c *balancedConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn.
func (c *balancedConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readDeadline = t
	return c.conn.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn.
func (c *balancedConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeDeadline = t
	return c.conn.SetWriteDeadline(t)
}

// LocalAddr implements net.Conn.
func (c *balancedConn) LocalAddr() net.Addr { return c.currentConn().LocalAddr() }

// RemoteAddr implements net.Conn.
func (c *balancedConn) RemoteAddr() net.Addr { return c.currentConn().RemoteAddr() }
