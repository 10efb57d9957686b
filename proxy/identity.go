package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// ClientTLS configures TLS with clients.
type ClientTLS struct {
	Certs    *ListenerCerts
	Rules    PrincipalRules // derive a client's name from its certificate; nil: the whole subject
	Optional bool           // clients may also connect without TLS, on the same port
}

// admit does the TLS handshake with a client, and returns who the client is by its certificate. Without TLS it returns
// the socket unchanged.
func (s *Server) admit(ctx context.Context, in *incoming) (net.Conn, *policy.Principal, error) {
	client, t := in.socket, s.cfg.ClientTLS
	if t == nil {
		return client, &anonymous, nil
	}
	if t.Optional {
		switch secure, err := relay.SpeaksTLS(ctx, client); {
		case err != nil:
			return nil, nil, err
		case !secure:
			s.metrics.total.WithLabelValues("client", "without_tls").Inc()
			return client, &anonymous, nil
		}
	}
	config := t.Certs.Config()
	if s.cfg.SNI != nil && !in.healthCheck {
		s.cfg.SNI.checkNames(config)
	}
	secured, err := s.handshakes.do(ctx, client, in.address.Addr().String(), config)
	if refusalReason(err) != "" {
		return nil, nil, err
	}
	if everyday(err) || errors.Is(err, io.EOF) { // health checks connect and close again
		return nil, nil, io.ErrUnexpectedEOF
	}
	if err != nil {
		s.metrics.total.WithLabelValues("client", "tls_error").Inc()
		s.sleep(penalty)
		return nil, nil, fmt.Errorf("%w the client: %s", errHandshake, certs.Explain(sniffHandshake(err, relay.Client)))
	}
	who, err := t.principal(secured.ConnectionState())
	return secured, who, err
}

func (t *ClientTLS) principal(state tls.ConnectionState) (*policy.Principal, error) {
	if len(state.PeerCertificates) == 0 {
		return &anonymous, nil
	}
	rules := t.Rules
	if rules == nil {
		rules, _ = certs.ParseRules("DEFAULT") // cannot fail
	}
	name, err := rules.Principal(state.PeerCertificates[0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w (listen.tls.principal_rules)", errIdentity, err)
	}
	return &policy.Principal{Name: name, Source: "mtls", VerifiedBy: "proxy"}, nil
}

var (
	errIdentity  = errors.New("the broker could not tell who the client is")
	errHandshake = errors.New("TLS handshake failed with")
)

// secureBroker does the TLS handshake with a broker on behalf of a client. who is nil if the proxy connects for itself.
// A client without a certificate of its own gets an error. It never gets another client's certificate.
func (s *Server) secureBroker(broker net.Conn, addr string, who *policy.Principal) (net.Conn, error) {
	if s.cfg.BrokerTLS == nil {
		return broker, nil
	}
	host, _, _ := net.SplitHostPort(addr)
	config := s.cfg.BrokerTLS.Config(host)
	if who != nil {
		var err error
		if config, err = s.cfg.BrokerTLS.ConfigFor(who.Name, host); err != nil {
			return nil, fmt.Errorf("%w: %w", errIdentity, err)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.DialTimeout)
	defer cancel()
	secured, err := relay.ConnectTLS(ctx, broker, config)
	if err != nil {
		return nil, fmt.Errorf("TLS handshake failed with %s: %s", addr, certs.Explain(sniffHandshake(err, relay.Broker)))
	}
	return secured, nil
}

// plainly explains a TLS alert that came after the handshake. In TLS 1.3, a broker checks the proxy's certificate only
// then.
func plainly(err error) error {
	var alert *net.OpError
	if errors.As(err, &alert) && alert.Op == "remote error" {
		return errors.New(strings.Replace(err.Error(), alert.Error(), certs.Explain(alert), 1))
	}
	return err
}

// identify notes who the client is by its certificate. If the client logs in with SASL, that name replaces this one, as
// it does for the broker.
func (c *conn) identify(who *policy.Principal) {
	c.certified = who
	c.info.Certificate = who.Name
	c.principal.Store(who)
}

// lends reports whether any client could act with the proxy's own identity. That is so if brokers see the proxy's
// certificate, and clients can connect from other machines.
func (c *Config) lends() bool {
	host, _, _ := net.SplitHostPort(c.Bootstrap)
	ip := net.ParseIP(host)
	remote := host != "localhost" && !ip.IsLoopback() || len(c.ProxyProtocolFrom) > 0
	return c.BrokerTLS != nil && c.BrokerTLS.Lends() && remote
}

// borrowed returns an error if the broker would serve the request with the proxy's identity instead of the client's.
// This ends when the broker has accepted the client's own login.
func (r *requests) borrowed(key int16) error {
	if !r.c.srv.lending || key == codec.KeyApiVersions || isSASL(key) || r.c.principal.Load().VerifiedBy == "broker" {
		return nil
	}
	return fmt.Errorf("%w: all clients share the certificate of the proxy (upstream.tls.cert); clients must log in with SASL first, or listen.bootstrap must be a loopback address without the PROXY protocol", errIdentity)
}

const (
	penalty          = time.Second // delay after a failed handshake: a client that rejects our certificate tries again at once
	handshakesEach   = 16          // handshakes from one address that may use the processor at the same time
	largestHandshake = 64 << 10    // bytes that a client may send, because they stay in memory until the client has sent all
)

// handshakes limits the processor time for the clients at each address. One handshake takes half a millisecond.
type handshakes struct {
	mu sync.Mutex
	of map[string]*doorway
}

type doorway struct {
	places chan struct{}
	users  int
}

// do does the TLS handshake with a client, as clientEnd does.
func (h *handshakes) do(ctx context.Context, client net.Conn, host string, cfg *tls.Config) (*tls.Conn, error) {
	places, leave := h.enter(host)
	defer leave()
	places <- struct{}{}
	defer func() { <-places }()
	secured, err := relay.AcceptTLS(ctx, &visitor{TCPConn: client.(*net.TCPConn), places: places}, cfg)
	if err == nil {
		relay.ReplaceSocket(secured, client)
	}
	return secured, err
}

// enter returns the places for an address. The caller must call leave.
func (h *handshakes) enter(host string) (places chan struct{}, leave func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.of[host]
	if d == nil {
		d = &doorway{places: make(chan struct{}, handshakesEach)}
		if h.of == nil {
			h.of = map[string]*doorway{}
		}
		h.of[host] = d
	}
	d.users++
	return d.places, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if d.users--; d.users == 0 {
			delete(h.of, host)
		}
	}
}

// visitor is a client during its handshake. It has a place, but not while the proxy waits for it. Many clients can have
// the same address, behind a load balancer for example, and one that sends nothing must not keep the others out.
type visitor struct {
	*net.TCPConn
	places chan struct{}
	sent   int
}

// Read implements io.Reader.
func (v *visitor) Read(p []byte) (int, error) {
	<-v.places
	n, err := v.TCPConn.Read(p)
	v.places <- struct{}{}
	if v.sent += n; v.sent > largestHandshake {
		return 0, fmt.Errorf("it sent more than %d bytes for the handshake", largestHandshake)
	}
	return n, err
}
