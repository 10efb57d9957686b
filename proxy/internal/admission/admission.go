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

// RefusalLabels has the values of the label reason of ackproxy_connections_refused_total.
var RefusalLabels = map[error]string{
	ErrProxyHeader: "proxy_header", ErrNoServerName: "missing_name", ErrServerName: "unknown_name",
	ErrTotalLimit: "total_limit", ErrAddressLimit: "address_limit", ErrPrincipalLimit: "principal_limit",
	ErrRateLimit: "rate_limit",
}

// RefusalLabel returns the label for an error, or "" if it is no refusal.
func RefusalLabel(err error) string {
	for refusal, name := range RefusalLabels {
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
	handshakes handshakeLimiter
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
func (c *Controller) Admit(serverCtx context.Context, socket net.Conn) (client *Client, err error) {
	client = &Client{
		socket:    socket,
		Conn:      socket,
		Address:   toUnmappedAddrPort(socket.RemoteAddr()),
		Principal: &Anonymous,
		Node:      AnyBroker,
	}

	ctx, cancel := context.WithTimeout(serverCtx, c.cfg.Timeout)
	defer cancel()

	// A load balancer begins with the address of the real client.
	peer := client.Address.Addr().WithZone("")
	if slices.ContainsFunc(c.cfg.LoadBalancers, func(p netip.Prefix) bool { return p.Contains(peer) }) {
		if err := client.readAddressFromProxyHeader(ctx); err != nil {
			return client, err
		}
	}

	// The limits that need only this address apply before any handshake.
	if client.Permit, err = c.limiter.acquirePermit(client.Address.Addr()); err != nil {
		return client, err
	}
	if client.LoadBalancer != "" { // some health checks name a client
		if err := awaitFirstByte(ctx, socket); err != nil {
			return client, err
		}
	}

	// The TLS handshake may prove a name, which has a limit of its own.
	err = c.handshakeTLS(ctx, client)
	if errors.Is(err, ErrHandshake) {
		select {
		case <-time.After(handshakeBackoff):
		case <-serverCtx.Done():
		}
	}

	if err != nil {
		return client, err
	}
	if err := client.Permit.SetPrincipal(client.Principal.Name); err != nil {
		return client, err
	}

	// The server name says which broker the client wants.
	if c.cfg.Domain != "" {
		client.Node, err = c.cfg.Domain.parseNodeID(client.Conn.(*tls.Conn).ConnectionState().ServerName)
	}
	return client, err
}

// Refuse closes the socket with a reset, so that the client tries again. Some clients give up for good after a TLS
// alert or a FIN.
func (c *Client) Refuse(cause error) {
	c.Permit.Release()
	if cause != ErrHealthCheck {
		relay.ResetOnClose(c.socket)
	}
	c.socket.Close()
}

// readAddressFromProxyHeader takes the client's address from the PROXY header. Most health checks end here, before any
// limit.
func (c *Client) readAddressFromProxyHeader(ctx context.Context) error {
	client, err := readProxyHeader(ctx, c.socket)
	if err != nil {
		return err
	}
	c.HealthCheck = client == c.Address
	if c.HealthCheck {
		return awaitFirstByte(ctx, c.socket)
	}
	c.Address, c.LoadBalancer = client, c.Address.String()
	return nil
}
