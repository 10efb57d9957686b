package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs"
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

// errHandshake means that the TLS handshake with a client has failed.
var errHandshake = errors.New("TLS handshake failed with the client")

// anonymous is a client that has not authenticated.
var anonymous = policy.Principal{Source: "none", VerifiedBy: "nobody"}

// handshakeBackoff is the delay after a failed handshake: a client that rejects our certificate tries again at once.
const handshakeBackoff = time.Second

// admissionConfig says which clients are admitted.
type admissionConfig struct {
	LoadBalancers []netip.Prefix // peers in these networks must send a PROXY header
	Limits        connectionLimits
	Timeout       time.Duration // for all steps together

	Certs       *certs.Server // nil: no TLS
	Rules       certs.Rules   // derive a client's name from its certificate; nil: the whole subject
	TLSOptional bool
	Domain      domain // empty: server names are not checked

	Count func(result string) // counts a connection in ackproxy_connections_total
}

// controller admits clients. It is safe for concurrent use.
type controller struct {
	cfg        admissionConfig
	limiter    *connectionLimiter
	handshakes handshakes
}

// newController returns a Controller without connections.
func newController(cfg admissionConfig) *controller {
	return &controller{cfg: cfg, limiter: newConnectionLimiter(cfg.Limits)}
}

// incoming is a client that has no broker connection yet. Each step of Admit adds what it has found.
type incoming struct {
	socket      net.Conn
	secured     net.Conn       // the socket, or TLS on it
	address     netip.AddrPort // from the PROXY header, if there is one
	balancer    string         // who sent that header
	healthCheck bool           // a load balancer has connected for itself
	permit      *permit
	principal   *policy.Principal
	node        int32 // the broker in the server name, or AnyBroker
}

// Admit decides whether the client on a socket is served. The cheap steps come first. It returns the client after an
// error too: then the caller must call Refuse.
func (c *controller) Admit(server context.Context, socket net.Conn) (in *incoming, err error) {
	in = &incoming{socket: socket, secured: socket, address: addrPortOf(socket.RemoteAddr()), principal: &anonymous, node: anyBroker}
	ctx, cancel := context.WithTimeout(server, c.cfg.Timeout)
	defer cancel()

	// A load balancer begins with the address of the real client.
	peer := in.address.Addr().WithZone("")
	if slices.ContainsFunc(c.cfg.LoadBalancers, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		if err := in.readAddress(ctx); err != nil {
			return in, err
		}
	}

	// The limits that need only this address apply before any handshake.
	if in.permit, err = c.limiter.acquire(in.address.Addr()); err != nil {
		return in, err
	}
	if in.balancer != "" { // some health checks name a client
		if err := awaitFirstByte(ctx, socket); err != nil {
			return in, err
		}
	}

	// The TLS handshake may prove a name, which has a limit of its own.
	err = c.handshake(ctx, in)
	if errors.Is(err, errHandshake) {
		select {
		case <-time.After(handshakeBackoff):
		case <-server.Done():
		}
	}
	if err != nil {
		return in, err
	}
	if err := in.permit.setPrincipal(in.principal.Name); err != nil {
		return in, err
	}

	// The server name says which broker the client wants.
	if c.cfg.Domain != "" {
		in.node, err = c.cfg.Domain.node(in.secured.(*tls.Conn).ConnectionState().ServerName)
	}
	return in, err
}

// Refuse closes the socket with a reset, so that the client tries again. Some clients give up for good after a TLS alert or
// a FIN.
func (in *incoming) Refuse(why error) {
	in.permit.release()
	if why != errHealthCheck {
		relay.ResetOnClose(in.socket)
	}
	in.socket.Close()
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
