package brokerwait

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// Options returns the options for clients that the Watch follows. connection must come from kafkaclient.
func (w *Watch) Options(connection []kgo.Opt) []kgo.Opt {
	dial, err := kafkaclient.DialerOf(connection)
	if err != nil { // whoever makes a client of these options reports that
		return connection
	}
	return slices.Concat(connection, []kgo.Opt{kgo.Dialer(w.watchDialer(dial)), kgo.WithHooks(hooks{watch: w})})
}

func (w *Watch) watchDialer(dial kafkaclient.DialFunc) kafkaclient.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		name := address
		if kafkaclient.IsAnyBroker(address) {
			name = unnamedBroker
		}

		// A connection is no response: the kernel of a frozen broker accepts it, and so does a load balancer.
		w.beginAttempt(name)
		defer w.endAttempt(name, false)

		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, watch: w, name: name}, nil
	}
}

// watchedConn relies on the Kafka client to read only while it expects a response.
type watchedConn struct {
	net.Conn
	watch *Watch
	name  string
}

// Read implements net.Conn.
func (c *watchedConn) Read(p []byte) (int, error) {
	c.watch.beginAttempt(c.name)
	n, err := c.Conn.Read(p)
	c.watch.endAttempt(c.name, n > 0)
	return n, err
}

// Write implements net.Conn.
func (c *watchedConn) Write(p []byte) (int, error) {
	c.watch.beginAttempt(c.name)
	defer c.watch.endAttempt(c.name, false)
	return c.Conn.Write(p)
}

// hooks follows writes apart from the traffic. While a partition has no leader, other brokers keep responding.
type hooks struct{ watch *Watch }

// OnProduceRecordBuffered implements kgo.HookProduceRecordBuffered.
func (h hooks) OnProduceRecordBuffered(*kgo.Record) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.writes.begin()
	h.watch.startTimer()
}

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered. A refusal ends the wait, too.
func (h hooks) OnProduceRecordUnbuffered(*kgo.Record, error) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.writes.end(true)
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (h hooks) OnBrokerThrottle(_ kgo.BrokerMetadata, delay time.Duration, _ bool) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.throttledTill = times.Later(h.watch.throttledTill, time.Now().Add(delay))
}
