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

// acceptClient admits a client, dials the broker that it wants, and starts the connection. It owns socket. route is the
// listener's route.
func (s *Server) acceptClient(route *topology.Route, socket net.Conn) {
	client, err := s.admission.Admit(s.ctx, socket)
	namedRoute := route
	if err == nil && client.Node != admission.AnyBroker {
		namedRoute, err = s.topology.Discover(client.Node)
		if err != nil {
			err = fmt.Errorf("%w %q: %v", admission.ErrServerName, s.cfg.SNI.BrokerHost(client.Node), err)
		}
	}

	isNameError := errors.Is(err, admission.ErrServerName) || errors.Is(err, admission.ErrNoServerName)
	if client.HealthCheck && isNameError { // a health check needs no server name to try a TLS handshake
		err = admission.ErrHealthCheck
	}
	if err != nil {
		s.refuseClient(client, route, err)
		return
	}

	route = namedRoute

	reroutes := s.reroutes.Load()
	broker, err := s.topology.Dial(route, client.Principal)
	if err != nil {
		s.metrics.connectionsTotal.WithLabelValues("broker", "dial_error").Inc()
		s.refuseClient(client, route, err)
		return
	}

	s.metrics.connectionsTotal.WithLabelValues("client", "ok").Inc()
	s.metrics.connectionsTotal.WithLabelValues("broker", "ok").Inc()

	broker.DNS.IsRelayed.Store(true)
	c := newConn(s, route, s.wrapConn(client.Conn), s.wrapConn(broker.Conn), s.getOrCreateBrokerState(broker.Addr))
	c.dnsCheck = broker.DNS
	c.clusterUnverified.Store(s.topology.NeedsClusterCheck(route, broker.Addr))
	c.permit = client.Permit
	c.info.Client = client.Address.String()
	c.info.LoadBalancer = client.LoadBalancer
	c.setCertPrincipal(client.Principal)

	if !s.addConn(c) {
		s.refuseClient(client, route, net.ErrClosed)
		c.link.Close()
		broker.DNS.IsRelayed.Store(false)
		return
	}

	s.wg.Add(1)                                           // Ended calls Done
	c.link.Start(&s.loops)                                // not on this goroutine, whose stack has grown by dialling
	if s.reroutes.Load() != reroutes && s.isRerouted(c) { // the route has changed during the dial
		c.closeWithError(topology.ErrRerouted)
	}
}

// refuseClient disconnects a client that cannot be served, and counts and logs the reason.
func (s *Server) refuseClient(client *admission.Client, route *topology.Route, err error) {
	client.Refuse(err)
	message, peer, reason := "upstream not reached: clients are refused", route.Name, admission.RefusalLabel(err)
	if reason != "" {
		s.metrics.connectionsRefused.WithLabelValues(reason).Inc()
	}

	switch {
	case errors.Is(err, admission.ErrTotalLimit), errors.Is(err, admission.ErrRateLimit):
		// one log message for all clients
		message = "client refused"
	case reason != "", errors.Is(err, certs.ErrIdentity), errors.Is(err, admission.ErrHandshake):
		message, peer = "client refused", client.Address.String()
	}

	if !isExpectedClose(err) && !s.throttleRepeatedLog(peer, message+reason) {
		s.log.Warn().Err(err).Str("listener", route.Name).Stringer("client", client.Address).Msg(message)
	}
}

// enforcePrincipalConnLimit applies the limit on connections per principal, after the broker has responded to a SASL
// step.
func (c *conn) enforcePrincipalConnLimit() error {
	err := c.permit.SetPrincipal(c.principal.Load().Name)
	if err != nil {
		c.srv.metrics.connectionsRefused.WithLabelValues(admission.RefusalLabel(err)).Inc()
	}
	return err
}

// closeReroutedConns closes the connections whose port now leads to another broker. Their clients connect again.
func (s *Server) closeReroutedConns() {
	s.reroutes.Add(1)
	s.mu.Lock()
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range conns {
		if s.isRerouted(c) {
			c.closeWithError(topology.ErrRerouted)
		}
	}
}

func (s *Server) isRerouted(c *conn) bool {
	hasMoved := c.dnsCheck != nil && c.dnsCheck.HasMoved.Load()
	return hasMoved || !s.topology.RouteLeadsTo(c.route, c.broker.addr)
}
