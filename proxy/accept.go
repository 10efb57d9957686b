package proxy

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/ackproxy/ackproxy/internal/certs"
)

// accept admits a client, dials the broker that it wants, and starts the connection. It owns socket. on is the route of the
// listener.
func (s *Server) accept(on *route, socket net.Conn) {
	client, err := s.admission.Admit(s.ctx, socket)
	named := on
	if err == nil && client.node != anyBroker {
		named, err = s.topology.Discover(client.node)
		if err != nil {
			err = fmt.Errorf("%w %q: %v", errServerName, s.cfg.SNI.BrokerHost(client.node), err)
		}
	}
	if client.healthCheck && (errors.Is(err, errServerName) || errors.Is(err, errNoServerName)) { // it needs no name to try a TLS handshake
		err = errHealthCheck
	}
	if err != nil {
		s.refuse(client, on, err)
		return
	}
	on = named

	reroutes := s.reroutes.Load()
	broker, addr, err := s.topology.Dial(on, client.principal)
	if err != nil {
		s.metrics.total.WithLabelValues("broker", "dial_error").Inc()
		s.refuse(client, on, err)
		return
	}
	s.metrics.total.WithLabelValues("client", "ok").Inc()
	s.metrics.total.WithLabelValues("broker", "ok").Inc()

	c := newConn(s, on, s.wrap(client.secured), s.wrap(broker), s.brokerAt(addr))
	c.permit = client.permit
	c.info.Client = client.address.String()
	c.info.LoadBalancer = client.balancer
	c.identify(client.principal)
	if !s.enter(c) {
		s.refuse(client, on, net.ErrClosed)
		c.link.Close()
		return
	}
	s.work.Add(1)                                       // Ended calls Done
	c.link.Start(&s.loops)                              // not on this goroutine, whose stack has grown by dialling
	if s.reroutes.Load() != reroutes && s.rerouted(c) { // the route has changed during the dial
		c.fail(errRerouted)
	}
}

// refuse ends a client that cannot be served, and counts and logs why.
func (s *Server) refuse(in *incoming, on *route, err error) {
	in.Refuse(err)
	what, who, why := "upstream not reached: clients are refused", on.name, refusalReason(err)
	if why != "" {
		s.metrics.refused.WithLabelValues(why).Inc()
	}
	switch {
	case errors.Is(err, errTotalLimit), errors.Is(err, errRateLimit): // one line for all clients
		what = "client refused"
	case why != "", errors.Is(err, certs.ErrIdentity), errors.Is(err, errHandshake):
		what, who = "client refused", in.address.String()
	}
	if !everyday(err) && !s.quiet(who, what+why) {
		s.log.Warn().Err(err).Str("listener", on.name).Stringer("client", in.address).Msg(what)
	}
}

// limitPrincipal applies the limit after the broker has answered a step of a login.
func (c *conn) limitPrincipal() error {
	err := c.permit.setPrincipal(c.principal.Load().Name)
	if err != nil {
		c.srv.metrics.refused.WithLabelValues(refusalReason(err)).Inc()
	}
	return err
}

// closeRerouted closes the connections whose port now leads to another broker. Their clients connect again.
func (s *Server) closeRerouted() {
	s.reroutes.Add(1)
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if s.rerouted(c) {
			c.fail(errRerouted)
		}
	}
}

func (s *Server) rerouted(c *conn) bool {
	return !slices.Contains(s.topology.Targets(c.on), c.broker.addr)
}
