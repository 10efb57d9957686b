package brokerwait

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

// Options returns the options for clients that the Watch follows. connection must come from kafkaclient.
func (w *Watch) Options(connection []kgo.Opt) []kgo.Opt { return w.OptionsOnDemand(connection, nil) }

// OptionsOnDemand is like Options, for a client that stays open while its command does other work. Such a client keeps
// refreshing its metadata, which nobody waits for. So the Watch ignores its traffic while demand is not active.
func (w *Watch) OptionsOnDemand(connection []kgo.Opt, demand *Demand) []kgo.Opt {
	dial, err := kafkaclient.DialerOf(connection)
	if err != nil { // whoever makes a client of these options reports that
		return connection
	}
	watched := []kgo.Opt{kgo.Dialer(w.watchDialer(dial, demand)), kgo.WithHooks(hooks{watch: w})}
	return slices.Concat(connection, watched)
}

// Demand says when a command needs the brokers of a client. The zero value is inactive, and a nil Demand is always
// active.
type Demand struct{ users atomic.Int32 }

// Begin makes the Demand active until end is called.
func (d *Demand) Begin() (end func()) {
	d.users.Add(1)
	return func() { d.users.Add(-1) }
}

func (d *Demand) isActive() bool { return d == nil || d.users.Load() > 0 }

func (w *Watch) watchDialer(dial kafkaclient.DialFunc, demand *Demand) kafkaclient.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		name := address
		if kafkaclient.IsAnyBroker(address) {
			name = unnamedBroker
		}

		// A connection is no response: the kernel of a frozen broker accepts it, and so does a load balancer.
		if demand.isActive() {
			w.beginAttempt(name)
			defer w.endAttempt(name, false)
		}

		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, watch: w, name: name, demand: demand}, nil
	}
}

// watchedConn relies on the Kafka client to read only while it expects a response.
type watchedConn struct {
	net.Conn
	watch  *Watch
	name   string
	demand *Demand
}

// Read implements net.Conn.
func (c *watchedConn) Read(p []byte) (int, error) {
	if !c.demand.isActive() {
		return c.Conn.Read(p)
	}

	c.watch.beginAttempt(c.name)
	n, err := c.Conn.Read(p)
	c.watch.endAttempt(c.name, n > 0)
	return n, err
}

// Write implements net.Conn.
func (c *watchedConn) Write(p []byte) (int, error) {
	if c.demand.isActive() {
		c.watch.beginAttempt(c.name)
		defer c.watch.endAttempt(c.name, false)
	}
	return c.Conn.Write(p)
}

// hooks follows writes apart from the traffic. While a partition has no leader, other brokers keep responding.
type hooks struct{ watch *Watch }

// OnProduceRecordBuffered implements kgo.HookProduceRecordBuffered.
func (h hooks) OnProduceRecordBuffered(*kgo.Record) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.writes.begin(h.watch.clock.read())
	h.watch.startTimer()
}

// OnProduceRecordUnbuffered implements kgo.HookProduceRecordUnbuffered. A refusal ends the wait, too.
func (h hooks) OnProduceRecordUnbuffered(*kgo.Record, error) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.writes.end(h.watch.clock.read(), true)
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (h hooks) OnBrokerThrottle(_ kgo.BrokerMetadata, delay time.Duration, _ bool) {
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	h.watch.throttledTill = times.Later(h.watch.throttledTill, h.watch.clock.read().Add(delay))
}
