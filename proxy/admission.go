package proxy

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// Why a client is refused.
var (
	errProxyHeader    = errors.New("no valid PROXY header")
	errNoServerName   = errors.New("no server name")
	errServerName     = errors.New("unknown server name")
	errTotalLimit     = errors.New("too many connections (listen.limits.max_connections)")
	errAddressLimit   = errors.New("too many connections (listen.limits.max_connections_per_address)")
	errPrincipalLimit = errors.New("too many connections (listen.limits.max_connections_per_principal)")
	errRateLimit      = errors.New("too many connections (listen.limits.new_connections_per_second)")
)

// refusals has the values of the label reason of ackproxy_connections_refused_total.
var refusals = map[error]string{
	errProxyHeader: "proxy_header", errNoServerName: "missing_name", errServerName: "unknown_name",
	errTotalLimit: "total_limit", errAddressLimit: "address_limit", errPrincipalLimit: "principal_limit", errRateLimit: "rate_limit",
}

// refusalReason returns the label for an error, or "" if it is no refusal.
func refusalReason(err error) string {
	for refusal, name := range refusals {
		if errors.Is(err, refusal) {
			return name
		}
	}
	return ""
}

// incoming is a client that has no broker connection yet. Each step of screen adds what it has found.
type incoming struct {
	socket      net.Conn
	address     netip.AddrPort // from the PROXY header, if there is one
	balancer    string         // who sent that header
	healthCheck bool           // a load balancer has connected for itself
	permit      *permit
	secured     net.Conn // socket, or TLS on it
	principal   *policy.Principal
	route       *route
}

// screen decides whether a client is served, and by which broker. The cheap steps come first. After an error, the
// caller must call turnAway.
func (s *Server) screen(l *listener, in *incoming) (err error) {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.HeaderTimeout)
	defer cancel()
	if s.isLoadBalancer(in.address.Addr()) {
		if err := in.readAddress(ctx); err != nil {
			return err
		}
	}
	if in.permit, err = s.limiter.acquire(in.address.Addr()); err != nil {
		return err
	}
	if in.balancer != "" { // some health checks name a client
		if err := awaitFirstByte(ctx, in.socket); err != nil {
			return err
		}
	}
	if in.secured, in.principal, err = s.admit(ctx, in); err != nil {
		return err
	}
	if err := in.permit.setPrincipal(in.principal.Name); err != nil {
		return err
	}
	r, err := s.mode.route(l, in.secured)
	switch {
	case err == nil:
		in.route = r
	case in.healthCheck: // it has tried a TLS handshake, for which it needs no name
		return errHealthCheck
	}
	return err
}

// readAddress takes the client's address from the PROXY header. Most health checks end here, before any limit.
func (in *incoming) readAddress(ctx context.Context) error {
	client, err := readProxyHeader(ctx, in.socket)
	if err != nil {
		return err
	}
	if in.healthCheck = client == in.address; in.healthCheck {
		return awaitFirstByte(ctx, in.socket)
	}
	in.address, in.balancer = client, in.address.String()
	return nil
}

// turnAway resets a client that cannot be served, so that the client tries again. Some clients give up for good after a
// TLS alert or a FIN.
func (s *Server) turnAway(in *incoming, err error) {
	in.permit.release()
	if err != errHealthCheck {
		relay.ResetOnClose(in.socket)
	}
	in.socket.Close()
	what, who, why := "upstream not reached: clients are refused", in.route.name, refusalReason(err)
	if why != "" {
		s.metrics.refused.WithLabelValues(why).Inc()
	}
	switch {
	case errors.Is(err, errTotalLimit), errors.Is(err, errRateLimit): // one line for all clients
		what = "client refused"
	case why != "", errors.Is(err, errIdentity), errors.Is(err, errHandshake):
		what, who = "client refused", in.address.String()
	}
	if !everyday(err) && !s.quiet(who, what+why) {
		s.log.Warn().Err(err).Str("listener", in.route.name).Stringer("client", in.address).Msg(what)
	}
}
