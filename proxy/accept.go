package proxy

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/proxy/internal/admission"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// accept admits a client, dials the broker that it wants, and starts the connection. It owns socket. route is the listener's route.
func (s *Server) accept(on *topology.Route, socket net.Conn) {
	client, err := s.admission.Admit(s.ctx, socket)
	named := on
	if err == nil && client.Node != admission.AnyBroker {
		named, err = s.topology.Discover(client.Node)
		if err != nil {
			err = fmt.Errorf("%w %q: %v", admission.ErrServerName, s.cfg.SNI.BrokerHost(client.Node), err)
		}
	}
	isNameError := errors.Is(err, admission.ErrServerName) || errors.Is(err, admission.ErrNoServerName)
	if client.HealthCheck && isNameError { // a health check needs no server name to try a TLS handshake
		err = admission.ErrHealthCheck
	}
	if err != nil {
		s.refuse(client, on, err)
		return
	}
	on = named

	reroutes := s.reroutes.Load()
	broker, addr, err := s.topology.Dial(on, client.Principal)
	if err != nil {
		s.metrics.total.WithLabelValues("broker", "dial_error").Inc()
		s.refuse(client, on, err)
		return
	}
	s.metrics.total.WithLabelValues("client", "ok").Inc()
	s.metrics.total.WithLabelValues("broker", "ok").Inc()

	c := newConn(s, on, s.wrap(client.Conn), s.wrap(broker), s.brokerAt(addr))
	c.unchecked.Store(s.topology.NeedsCheck(on, addr))
	c.permit = client.Permit
	c.info.Client = client.Address.String()
	c.info.LoadBalancer = client.LoadBalancer
	c.identify(client.Principal)
	if !s.enter(c) {
		s.refuse(client, on, net.ErrClosed)
		c.link.Close()
		return
	}
	s.work.Add(1)                                       // Ended calls Done
	c.link.Start(&s.loops)                              // not on this goroutine, whose stack has grown by dialling
	if s.reroutes.Load() != reroutes && s.rerouted(c) { // the route has changed during the dial
		c.fail(topology.ErrRerouted)
	}
}

// refuseClient disconnects a client that cannot be served, and counts and logs the reason.
func (s *Server) refuse(in *admission.Client, on *topology.Route, err error) {
	in.Refuse(err)
	what, who, why := "upstream not reached: clients are refused", on.Name, admission.Reason(err)
	if why != "" {
		s.metrics.refused.WithLabelValues(why).Inc()
	}
	switch {
	case errors.Is(err, admission.ErrTotalLimit), errors.Is(err, admission.ErrRateLimit): // one log message for all clients
		what = "client refused"
	case why != "", errors.Is(err, certs.ErrIdentity), errors.Is(err, admission.ErrHandshake):
		what, who = "client refused", in.Address.String()
	}
	if !everyday(err) && !s.quiet(who, what+why) {
		s.log.Warn().Err(err).Str("listener", on.Name).Stringer("client", in.Address).Msg(what)
	}
}

// enforcePrincipalConnLimit applies the limit on connections per principal, after the broker has responded to a SASL step.
func (c *conn) limitPrincipal() error {
	err := c.permit.SetPrincipal(c.principal.Load().Name)
	if err != nil {
		c.srv.metrics.refused.WithLabelValues(admission.Reason(err)).Inc()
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
			c.fail(topology.ErrRerouted)
		}
	}
}

func (s *Server) rerouted(c *conn) bool {
	return !s.topology.Leads(c.route, c.broker.addr)
}
