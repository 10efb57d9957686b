package topology

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// keepAlive finds peers that vanished without closing. The proxy has no other limit on idle connections: brokers close
// them.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 6}

// BootstrapNode stands for "any bootstrap broker" where a node id is expected.
const BootstrapNode int32 = -1

// Route leads clients to one broker, or to any of the bootstrap brokers.
type Route struct {
	Name       string // as in metrics and the log
	Node       int32
	Advertised policy.Endpoint // the address that clients are told
}

// mode defines how clients reach the broker that they want.
type mode interface {
	// endpoint returns the address that clients will be told for a node. An error means that the node can never be
	// served.
	endpoint(id int32) (policy.Endpoint, error)
	// open makes a node reachable for clients. It is called again until it succeeds. The caller holds Topology.mu.
	open(id int32) (*Route, error)
}

// Route returns the route to a broker, or nil.
func (t *Topology) Route(id int32) *Route {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.routes[id]
}

// OpenRoute returns the route to a broker, and opens it if necessary. It returns nil if that fails, for example because
// another program uses the port. The broker is then left out of answers.
func (t *Topology) OpenRoute(id int32) *Route {
	t.mu.Lock()
	r, err := t.routes[id], error(nil)
	if r == nil {
		if r, err = t.mode.open(id); err == nil {
			t.routes[id] = r
		}
	}
	t.mu.Unlock()
	if err != nil && !t.cfg.Quiet("node "+strconv.Itoa(int(id)), "listen") {
		t.cfg.Log.Error().Err(err).Int32("node", id).Msg("cannot open a port for this broker: clients do not see it")
	}
	return r
}

// openRoutes opens the routes to all known brokers, as far as possible.
func (t *Topology) openRoutes() {
	for _, id := range t.nodes.ids() {
		if _, err := t.mode.endpoint(id); err == nil {
			t.OpenRoute(id)
		}
	}
}

// Targets returns the addresses that a route leads to: one broker, or all bootstrap brokers. For those, Dial starts
// with a different one each time.
func (t *Topology) Targets(r *Route) []string {
	if r.Node == BootstrapNode {
		return t.cfg.Upstream
	}
	if addr, ok := t.nodes.addr(r.Node); ok {
		return []string{addr}
	}
	return t.cfg.Upstream // a broker of the former cluster: its clients find the present one here
}

// Dial connects to the broker that r leads to. who is the client. addr is where the broker was reached.
func (t *Topology) Dial(r *Route, who *policy.Principal) (broker net.Conn, addr string, err error) {
	targets := t.Targets(r)
	if len(targets) == 0 {
		return nil, "", fmt.Errorf("no address is known for %s", r.Name)
	}
	first := int(t.turn.Add(1))
	var failed error
	for i := range targets {
		addr := targets[(first+i)%len(targets)]
		c, err := t.dialAddr(addr, who)
		if err == nil {
			return c, addr, nil
		}
		failed = errors.Join(failed, err)
	}
	if t.discovery != nil && r.Node != BootstrapNode {
		t.discovery.startRefresh() // the broker may have moved, and the clients' Metadata may all pass other replicas
	}
	return nil, "", failed
}

func (t *Topology) dialer() *net.Dialer {
	return &net.Dialer{Timeout: t.cfg.DialTimeout, KeepAliveConfig: keepAlive, Control: t.refuseOwn}
}

func (t *Topology) dialAddr(addr string, who *policy.Principal) (net.Conn, error) {
	c, err := t.dialer().DialContext(t.ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	secured, err := t.secureBroker(c, addr, who)
	if err != nil {
		c.Close()
	}
	return secured, err
}

// secureBroker does the TLS handshake with a broker on behalf of a client.
// A client without a certificate of its own gets an error. It never gets another client's certificate.
func (t *Topology) secureBroker(broker net.Conn, addr string, who *policy.Principal) (net.Conn, error) {
	if t.cfg.BrokerTLS == nil {
		return broker, nil
	}
	host, _, _ := net.SplitHostPort(addr)
	config, err := t.cfg.BrokerTLS.ConfigFor(who.Name, host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", certs.ErrIdentity, err)
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.DialTimeout)
	defer cancel()
	secured, err := relay.ConnectTLS(ctx, broker, config)
	if err != nil {
		return nil, fmt.Errorf("TLS handshake failed with %s: %s", addr, certs.Explain(frames.SniffHandshake(err, relay.Broker)))
	}
	return secured, nil
}
