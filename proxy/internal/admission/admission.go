package admission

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

// The errors for which a client is refused.
var (
	ErrProxyHeader    = errors.New("no valid PROXY header")
	ErrNoServerName   = errors.New("no server name")
	ErrServerName     = errors.New("unknown server name")
	ErrTotalLimit     = errors.New("too many connections (listen.limits.max_connections)")
	ErrAddressLimit   = errors.New("too many connections (listen.limits.max_connections_per_address)")
	ErrPrincipalLimit = errors.New("too many connections (listen.limits.max_connections_per_principal)")
	ErrRateLimit      = errors.New("too many connections (listen.limits.new_connections_per_second)")
)

// Reasons has the values of the label reason of ackproxy_connections_refused_total.
var Reasons = map[error]string{
	ErrProxyHeader: "proxy_header", ErrNoServerName: "missing_name", ErrServerName: "unknown_name",
	ErrTotalLimit: "total_limit", ErrAddressLimit: "address_limit", ErrPrincipalLimit: "principal_limit", ErrRateLimit: "rate_limit",
}

// Reason returns the label for an error, or "" if it is no refusal.
func Reason(err error) string {
	for refusal, name := range Reasons {
		if errors.Is(err, refusal) {
			return name
		}
	}
	return ""
}

// ErrHandshake means that the TLS handshake with a client has failed.
var ErrHandshake = errors.New("TLS handshake failed with the client")

// Anonymous is a client that has not authenticated.
var Anonymous = policy.Principal{Source: "none", VerifiedBy: "nobody"}

// handshakeBackoff is the delay after a failed handshake: a client that rejects our certificate tries again at once.
const handshakeBackoff = time.Second

// Config says which clients are admitted.
type Config struct {
	LoadBalancers []netip.Prefix // peers in these networks must send a PROXY header
	Limits        Limits
	Timeout       time.Duration // for all steps together

	Certs       *certs.Server // nil: no TLS
	Rules       certs.Rules   // derive a client's name from its certificate; nil: the whole subject
	TLSOptional bool
	Domain      Domain // empty: server names are not checked

	Count func(result string) // counts a connection in ackproxy_connections_total
}

// Controller admits clients. It is safe for concurrent use.
type Controller struct {
	cfg        Config
	limiter    *connectionLimiter
	handshakes handshakes
}

// New returns a Controller without connections.
func New(cfg Config) *Controller {
	return &Controller{cfg: cfg, limiter: newConnectionLimiter(cfg.Limits)}
}

// Client is a client that has no broker connection yet. Each step of Admit adds what it has found.
type Client struct {
	socket       net.Conn
	Conn         net.Conn       // the socket, or TLS on it
	Address      netip.AddrPort // from the PROXY header, if there is one
	LoadBalancer string         // who sent that header
	HealthCheck  bool           // a load balancer has connected for itself
	Permit       *Permit
	Principal    *policy.Principal
	Node         int32 // the broker in the server name, or AnyBroker
}

// Admit decides whether the client on a socket is served. The cheap steps come first. It returns the client after an
// error too: then the caller must call Refuse.
func (c *Controller) Admit(server context.Context, socket net.Conn) (in *Client, err error) {
	in = &Client{socket: socket, Conn: socket, Address: addrPortOf(socket.RemoteAddr()), Principal: &Anonymous, Node: AnyBroker}
	ctx, cancel := context.WithTimeout(server, c.cfg.Timeout)
	defer cancel()

	// A load balancer begins with the address of the real client.
	peer := in.Address.Addr().WithZone("")
	if slices.ContainsFunc(c.cfg.LoadBalancers, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		if err := in.readAddress(ctx); err != nil {
			return in, err
		}
	}

	// The limits that need only this address apply before any handshake.
	if in.Permit, err = c.limiter.acquire(in.Address.Addr()); err != nil {
		return in, err
	}
	if in.LoadBalancer != "" { // some health checks name a client
		if err := awaitFirstByte(ctx, socket); err != nil {
			return in, err
		}
	}

	// The TLS handshake may prove a name, which has a limit of its own.
	err = c.handshake(ctx, in)
	if errors.Is(err, ErrHandshake) {
		select {
		case <-time.After(handshakeBackoff):
		case <-server.Done():
		}
	}
	if err != nil {
		return in, err
	}
	if err := in.Permit.SetPrincipal(in.Principal.Name); err != nil {
		return in, err
	}

	// The server name says which broker the client wants.
	if c.cfg.Domain != "" {
		in.Node, err = c.cfg.Domain.node(in.Conn.(*tls.Conn).ConnectionState().ServerName)
	}
	return in, err
}

// Refuse closes the socket with a reset, so that the client tries again. Some clients give up for good after a TLS alert or
// a FIN.
func (in *Client) Refuse(why error) {
	in.Permit.Release()
	if why != ErrHealthCheck {
		relay.ResetOnClose(in.socket)
	}
	in.socket.Close()
}

// readAddress takes the client's address from the PROXY header. Most health checks end here, before any limit.
func (in *Client) readAddress(ctx context.Context) error {
	client, err := readProxyHeader(ctx, in.socket)
	if err != nil {
		return err
	}
	in.HealthCheck = client == in.Address
	if in.HealthCheck {
		return awaitFirstByte(ctx, in.socket)
	}
	in.Address, in.LoadBalancer = client, in.Address.String()
	return nil
}
