package admission

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// handshake does the TLS handshake with a client, and sets its principal from its certificate. Without TLS it does nothing.
func (c *Controller) handshake(ctx context.Context, in *Client) error {
	if c.cfg.Certs == nil {
		return nil
	}
	if c.cfg.TLSOptional {
		switch secure, err := relay.SpeaksTLS(ctx, in.socket); {
		case err != nil:
			return err
		case !secure:
			c.cfg.Count("without_tls")
			return nil
		}
	}
	config := c.cfg.Certs.Config()
	if c.cfg.Domain != "" && !in.HealthCheck {
		c.cfg.Domain.checkNames(config)
	}
	secured, err := c.handshakes.do(ctx, in.socket, in.Address.Addr().String(), config)
	switch {
	case Reason(err) != "":
		return err
	case relay.IsDisconnect(err), errors.Is(err, io.EOF): // health checks connect and close again
		return io.ErrUnexpectedEOF
	case err != nil:
		c.cfg.Count("tls_error")
		return fmt.Errorf("%w: %s", ErrHandshake, certs.Explain(frames.SniffHandshake(err, relay.Client)))
	}
	in.Conn = secured
	in.Principal, err = principalOf(secured.ConnectionState(), c.cfg.Rules)
	return err
}

func principalOf(state tls.ConnectionState, rules certs.Rules) (*policy.Principal, error) {
	if len(state.PeerCertificates) == 0 {
		return &Anonymous, nil
	}
	if rules == nil {
		rules, _ = certs.ParseRules("DEFAULT") // cannot fail
	}
	name, err := rules.Principal(state.PeerCertificates[0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w (listen.tls.principal_rules)", certs.ErrIdentity, err)
	}
	return &policy.Principal{Name: name, Source: "mtls", VerifiedBy: "proxy"}, nil
}

const (
	MaxHandshakes    = 16       // handshakes from one address that may use the processor at the same time
	largestHandshake = 64 << 10 // bytes that a client may send, because they stay in memory until the client has sent all
)

// handshakes limits the processor time for the clients at each address. One handshake takes half a millisecond.
type handshakes struct {
	mu sync.Mutex
	of map[string]*addressLimit
}

// addressLimit is a semaphore for one address.
type addressLimit struct {
	slots chan struct{}
	users int
}

// do does the TLS handshake with a client, within the limits.
func (h *handshakes) do(ctx context.Context, client net.Conn, host string, cfg *tls.Config) (*tls.Conn, error) {
	slots, leave := h.enter(host)
	defer leave()
	slots <- struct{}{}
	defer func() { <-slots }()
	secured, err := relay.AcceptTLS(ctx, &limitedConn{TCPConn: client.(*net.TCPConn), slots: slots}, cfg)
	if err == nil {
		relay.ReplaceSocket(secured, client)
	}
	return secured, err
}

// enter returns the slots for an address. The caller must call release.
func (h *handshakes) enter(host string) (slots chan struct{}, leave func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	d := h.of[host]
	if d == nil {
		d = &addressLimit{slots: make(chan struct{}, MaxHandshakes)}
		if h.of == nil {
			h.of = map[string]*addressLimit{}
		}
		h.of[host] = d
	}
	d.users++
	return d.slots, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		d.users--
		if d.users == 0 {
			delete(h.of, host)
		}
	}
}

// limitedConn is a client during its handshake. It has a slot, but not while the proxy waits for it. Many clients can have
// the same address, behind a load balancer for example, and one that sends nothing must not keep the others out.
type limitedConn struct {
	*net.TCPConn
	slots chan struct{}
	sent  int
}

// Read implements io.Reader.
func (v *limitedConn) Read(p []byte) (int, error) {
	<-v.slots
	n, err := v.TCPConn.Read(p)
	v.slots <- struct{}{}
	v.sent += n
	if v.sent > largestHandshake {
		return 0, fmt.Errorf("it sent more than %d bytes for the handshake", largestHandshake)
	}
	return n, err
}
