package kafkaread

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

func withIdleTimeout(dial kafkaclient.DialFunc) kafkaclient.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &idleConn{Conn: conn}, nil
	}
}

// idleConn moves its read deadline whenever bytes arrive. The Kafka client sets one deadline for a whole response,
// which a large batch on a slow link would never meet.
type idleConn struct {
	net.Conn

	mu      sync.Mutex
	timeout time.Duration // not positive: there is no deadline, or it was set to interrupt a read
}

// SetReadDeadline implements net.Conn.
func (c *idleConn) SetReadDeadline(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timeout = time.Until(deadline)
	return c.Conn.SetReadDeadline(deadline)
}

// Read implements net.Conn.
func (c *idleConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	if n > 0 && c.timeout > 0 {
		_ = c.Conn.SetReadDeadline(time.Now().Add(c.timeout)) // the next read reports a closed connection
	}
	return n, err
}
