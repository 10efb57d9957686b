package proxy

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// keepAlive finds peers that vanished without closing. The proxy has no other limit on idle connections: brokers close
// them.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 10 * time.Second, Count: 6}

// bootstrapNode stands for "any bootstrap broker" where a node id is expected.
const bootstrapNode int32 = -1

// route leads clients to one broker, or to any of the bootstrap brokers.
type route struct {
	name   string
	node   int32
	told   policy.Endpoint // the address that clients are told
	counts counts
}

// mode defines how clients reach the broker that they want.
type mode interface {
	// endpoint returns the address that clients will be told for a node. An error means that the node can never be
	// served.
	endpoint(id int32) (policy.Endpoint, error)
	// open makes a node reachable for clients. It is called again until it succeeds. The caller holds Server.mu.
	open(id int32) (*route, error)
	// route returns the route for a client that has connected to l.
	route(l *listener, client net.Conn) (*route, error)
	// unreachable is called when a route's broker could not be dialled. It does not wait.
	unreachable(r *route)
}

// node returns the route to a broker, or nil.
func (s *Server) node(id int32) *route {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.routes[id]
}

// openRoute returns the route to a broker, and opens it if necessary. It returns nil if that fails, for example because
// another program uses the port. The broker is then left out of answers.
func (s *Server) openRoute(id int32) *route {
	s.mu.Lock()
	r, err := s.routes[id], error(nil)
	if r == nil {
		if r, err = s.mode.open(id); err == nil {
			s.routes[id] = r
		}
	}
	s.mu.Unlock()
	if err != nil && !s.quiet("node "+strconv.Itoa(int(id)), "listen") {
		s.log.Error().Err(err).Int32("node", id).Msg("cannot open a port for this broker: clients do not see it")
	}
	return r
}

// openRoutes opens the routes to all known brokers, as far as possible.
func (s *Server) openRoutes() {
	for _, id := range s.nodes.ids() {
		if _, err := s.mode.endpoint(id); err == nil {
			s.openRoute(id)
		}
	}
}

// targets returns the addresses that a route leads to: one broker, or all bootstrap brokers. For those, dial starts
// with a different one each time.
func (s *Server) targets(r *route) []string {
	if r.node == bootstrapNode {
		return s.cfg.Upstream
	}
	if addr, ok := s.nodes.addr(r.node); ok {
		return []string{addr}
	}
	return s.cfg.Upstream // a broker of the former cluster: its clients find the present one here
}

// dial connects to the broker that r leads to. who is the client, or nil if the proxy connects for itself.
func (s *Server) dial(r *route, who *policy.Principal) (net.Conn, *brokerState, error) {
	targets := s.targets(r)
	if len(targets) == 0 {
		return nil, nil, fmt.Errorf("no address is known for %s", r.name)
	}
	first := int(s.turn.Add(1))
	var failed error
	for i := range targets {
		addr := targets[(first+i)%len(targets)]
		c, err := s.dialAddr(addr, who)
		if err == nil {
			return c, s.brokerAt(addr), nil
		}
		failed = errors.Join(failed, err)
	}
	return nil, nil, failed
}

func (s *Server) dialer() *net.Dialer {
	return &net.Dialer{Timeout: s.cfg.DialTimeout, KeepAliveConfig: keepAlive, Control: s.refuseOwn}
}

func (s *Server) dialAddr(addr string, who *policy.Principal) (net.Conn, error) {
	c, err := s.dialer().DialContext(s.ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	secured, err := s.secureBroker(c, addr, who)
	if err != nil {
		c.Close()
	}
	return secured, err
}

func (s *Server) brokerAt(addr string) *brokerState {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.brokers[addr]
	if b == nil {
		b = &brokerState{addr: addr}
		b.armed.Store(s.cfg.TxnArm == ArmAlways)
		s.brokers[addr] = b
	}
	return b
}
