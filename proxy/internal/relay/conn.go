package relay

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// Owner is told how a connection ends. Its methods may run on an event loop, so they must not wait.
type Owner interface {
	// HalfEnded is called once for each half. err is nil after a clean end of its source. The other half goes on, until
	// the owner passes the end on with CloseWrite, or calls Fail.
	HalfEnded(h *Half, err error)
	// Failing is called by the first Fail, before the sockets are shut down. It returns whether the client gets a reset
	// instead of a FIN.
	Failing(err error) (reset bool)
	// Ended is called after both halves have ended. The owner must call Close.
	Ended()
}

// Conn is a client's socket and a broker's socket, with a half for each direction. It owns both sockets. They are
// closed only after both halves have ended, so that the kernel cannot reuse a descriptor number that a half still uses.
type Conn struct {
	Up   Half // from the client to the broker
	Down Half // from the broker to the client

	owner         Owner
	runningHalves atomic.Int32                // halves that have not ended
	watching      atomic.Pointer[clientWatch] // set between WatchContext and its stop

	mu     sync.Mutex // guards the sockets, which change when a loop takes the connection
	client net.Conn
	broker net.Conn

	once   sync.Once
	failed chan struct{} // closed by Fail
	err    error         // the reason; read it only after failed is closed
}

// NewConn takes two sockets. Each may be the result of a TLS handshake of this package. frameTimeout limits how long
// the rest of a frame may take. Both halves need a handler before Start.
func NewConn(client, broker net.Conn, o Owner, frameTimeout time.Duration) *Conn {
	client, clientTLS := unwrapTLS(client)
	broker, brokerTLS := unwrapTLS(broker)
	c := &Conn{owner: o, client: client, broker: broker, failed: make(chan struct{})}
	c.Up = Half{
		conn:         c,
		side:         Client,
		src:          client,
		srcTLS:       clientTLS,
		dst:          broker,
		dstTLS:       brokerTLS,
		frameTimeout: frameTimeout,
	}

	c.Down = Half{
		conn:         c,
		side:         Broker,
		src:          broker,
		srcTLS:       brokerTLS,
		dst:          client,
		dstTLS:       clientTLS,
		frameTimeout: frameTimeout,
	}

	c.runningHalves.Store(2)
	return c
}

// Start runs both halves on one of the loops. Where that is not possible, each gets a goroutine.
func (c *Conn) Start(loops *Loops) {
	if loops.tryAddConn(c) {
		return
	}
	for _, h := range []*Half{&c.Up, &c.Down} {
		go func() { c.handleHalfEnd(h, h.Run()) }()
	}
}

// handleHalfEnd is called once for each half.
func (c *Conn) handleHalfEnd(h *Half, err error) {
	h.done = true
	h.releaseMemory()
	c.owner.HalfEnded(h, err)
	if c.runningHalves.Add(-1) == 0 {
		c.owner.Ended()
	}
}

// Fail shuts down both sockets, which wakes and ends both halves. Only the first call counts.
func (c *Conn) Fail(err error) {
	c.once.Do(func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		c.err = err
		close(c.failed)
		if w := c.watching.Load(); w != nil {
			w.cancel()
		}

		reset := c.owner.Failing(err)
		for _, socket := range []net.Conn{c.client, c.broker} {
			if tcp, ok := socket.(interface{ CloseRead() error }); ok {
				tcp.CloseRead() // a deadline is not enough: the half may be about to set its own
			}
			if socket == c.client && reset {
				ResetOnClose(socket)
			} else {
				closeWrite(socket)
			}
			socket.SetDeadline(time.Unix(1, 0))
		}
	})
}

// UnresponsivePeer returns a side that has stopped responding at the TCP level, and for how long. That is 0 if both
// respond.
func (c *Conn) UnresponsivePeer() (Side, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	client := tcpUnresponsiveFor(c.client)
	broker := tcpUnresponsiveFor(c.broker)
	if client > broker {
		return Client, client
	}
	return Broker, broker
}

// ProbeBroker makes UnresponsivePeer notice a dead broker within seconds, even if the connection is idle.
func (c *Conn) ProbeBroker() {
	c.mu.Lock()
	defer c.mu.Unlock()
	enableFastKeepAlive(c.broker)
}

// BrokerIdleFor returns for how long no data has gone to the broker or come from it. That is 0 if it is not known.
func (c *Conn) BrokerIdleFor() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return tcpIdleFor(c.broker)
}

// Failed returns a channel that Fail closes.
func (c *Conn) Failed() <-chan struct{} { return c.failed }

// Err returns the error of the first Fail, or nil.
func (c *Conn) Err() error {
	select {
	case <-c.failed:
		return c.err
	default:
		return nil
	}
}

// Close closes both sockets. Call it after both halves have ended, or instead of Start.
func (c *Conn) Close() {
	for _, h := range []*Half{&c.Up, &c.Down} {
		if h.endTimer != nil {
			h.endTimer.Stop()
		}
	}
	c.unregisterFromLoop()
	c.client.Close()
	c.broker.Close()
}

// FailAfter fails the connection unless the other half ends in time. Call it once, for a half that has ended.
func (h *Half) FailAfter(d time.Duration, err error) {
	h.endTimer = time.AfterFunc(d, func() { h.conn.Fail(err) })
}

// CloseWrite tells the destination that the source has closed.
func (h *Half) CloseWrite() error { return h.closeWriteWith(h.sendToDestination) }

// CloseWriteLater does the same on the goroutine of the other half.
func (h *Half) CloseWriteLater() error { return h.closeWriteWith(h.sendAfterEnd) }

func (h *Half) closeWriteWith(send func([]byte) error) error {
	if h.dstTLS != nil {
		h.dstTLS.sendCloseNotify(send) // if this fails, the FIN still tells the peer
	}
	return closeWrite(h.dst)
}

// closeWrite sends a FIN. If the connection cannot close one direction alone, closeWrite closes it.
func closeWrite(c net.Conn) error {
	tcp, ok := c.(interface{ CloseWrite() error })
	if !ok {
		return c.Close()
	}
	err := tcp.CloseWrite()
	if IsDisconnect(err) {
		return nil // the other side has already gone
	}
	return err
}

// ResetOnClose makes c end with a reset (RST) when it is closed. To the client it then looks as if the broker is down.
// Clients take a FIN before the first response for a misconfiguration, and some give up for good.
func ResetOnClose(c net.Conn) {
	c, _ = unwrapTLS(c)
	if tcp, ok := c.(interface{ SetLinger(int) error }); ok {
		tcp.SetLinger(0)
	}
}
