package failover

import (
	"net"
	"sync"
	"time"
)

const (
	// verifyAfterIdle is the client library's default idle timeout. So a wrong guess costs no connection that the
	// default would have kept.
	verifyAfterIdle = 30 * time.Second
	// The first response after that time gets some round trips and the upload time, beyond its timeout.
	verifyRoundTrips          = 3
	verifyBytesPerMillisecond = 5000
)

// VerifyAfterIdle returns a connection that fails quickly if a load balancer has silently dropped it while it was idle.
// The client must send only requests that it may repeat, and no long polls.
func (h *Health) VerifyAfterIdle(conn net.Conn, timeout time.Duration) net.Conn {
	return &idleConn{Conn: conn, health: h, timeout: timeout, usedAt: time.Now()}
}

type idleConn struct {
	net.Conn
	health  *Health
	timeout time.Duration

	mu        sync.Mutex
	usedAt    time.Time
	roundTrip time.Duration // the duration of the first request; 0 before its response
	verifier  *time.Timer   // nil unless the first response after an idle time is due
	isDropped bool
}

// Write implements net.Conn.
func (c *idleConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	if time.Since(c.usedAt) > verifyAfterIdle && !c.health.IsSlow() {
		upload := time.Duration(len(p)/verifyBytesPerMillisecond) * time.Millisecond
		c.verifier = time.AfterFunc(c.timeout+upload+verifyRoundTrips*min(c.roundTrip, c.timeout), c.closeAsDropped)
	}
	c.usedAt = time.Now()
	c.mu.Unlock()

	n, err := c.Conn.Write(p)
	return n, c.retriableIfDropped(err)
}

// Read implements net.Conn.
func (c *idleConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.recordResponse()
	}
	return n, c.retriableIfDropped(err)
}

func (c *idleConn) recordResponse() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.roundTrip == 0 {
		c.roundTrip = time.Since(c.usedAt)
	}
	c.usedAt = time.Now()
	if c.verifier != nil {
		c.verifier.Stop()
		c.verifier = nil
	}
}

func (c *idleConn) closeAsDropped() {
	c.mu.Lock()
	c.isDropped = true
	c.mu.Unlock()
	c.Close()
}

func (c *idleConn) retriableIfDropped(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil && c.isDropped {
		return timedOutError(c)
	}
	return err
}
