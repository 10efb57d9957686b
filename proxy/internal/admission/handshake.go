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

// handshakeTLS does the TLS handshake with a client, and sets its principal from its certificate. Without TLS it does
// nothing.
func (c *Controller) handshakeTLS(ctx context.Context, client *Client) error {
	if c.cfg.Certs == nil {
		return nil
	}

	if c.cfg.TLSOptional {
		switch secure, err := relay.SpeaksTLS(ctx, client.socket); {
		case err != nil:
			return err
		case !secure:
			c.cfg.Count("without_tls")
			return nil
		}
	}

	config := c.cfg.Certs.Config()
	if c.cfg.Domain != "" && !client.HealthCheck {
		c.cfg.Domain.rejectUnknownServerNames(config)
	}

	secured, err := c.handshakes.acceptTLS(ctx, client.socket, client.Address.Addr().String(), config)
	switch {
	case RefusalLabel(err) != "":
		return err
	case relay.IsDisconnect(err), errors.Is(err, io.EOF): // health checks connect and close again
		return io.ErrUnexpectedEOF
	case err != nil:
		c.cfg.Count("tls_error")
		return fmt.Errorf("%w: %s", ErrHandshake, certs.Explain(frames.SniffHandshake(err, relay.Client)))
	}

	client.Conn = secured
	client.Principal, err = principalFromCertificate(secured.ConnectionState(), c.cfg.Rules)
	return err
}

func principalFromCertificate(state tls.ConnectionState, rules certs.Rules) (*policy.Principal, error) {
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
	MaxHandshakes = 16 // handshakes from one address that may use the processor at the same time
	// bytes that a client may send, because they stay in memory until the client has sent all
	maxHandshakeBytes = 64 << 10
)

// handshakeLimiter limits the processor time for the clients at each address. One handshake takes half a millisecond.
type handshakeLimiter struct {
	mu     sync.Mutex
	byHost map[string]*addressLimit
}

// addressLimit is a semaphore for one address.
type addressLimit struct {
	slots chan struct{}
	users int
}

// acceptTLS does the TLS handshake with a client, within the limits.
func (h *handshakeLimiter) acceptTLS(
	ctx context.Context,
	client net.Conn,
	host string,
	cfg *tls.Config,
) (*tls.Conn, error) {
	slots, release := h.retainSlotsForHost(host)
	defer release()
	slots <- struct{}{}
	defer func() { <-slots }()
	secured, err := relay.AcceptTLS(ctx, &limitedConn{TCPConn: client.(*net.TCPConn), slots: slots}, cfg)
	if err == nil {
		relay.ReplaceSocket(secured, client)
	}
	return secured, err
}

// retainSlotsForHost returns the slots for an address. The caller must call release.
func (h *handshakeLimiter) retainSlotsForHost(host string) (slots chan struct{}, release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()

	limit := h.byHost[host]
	if limit == nil {
		limit = &addressLimit{slots: make(chan struct{}, MaxHandshakes)}
		if h.byHost == nil {
			h.byHost = map[string]*addressLimit{}
		}
		h.byHost[host] = limit
	}

	limit.users++
	return limit.slots, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		limit.users--
		if limit.users == 0 {
			delete(h.byHost, host)
		}
	}
}

// limitedConn is a client during its handshake. It has a slot, but not while the proxy waits for it. Many clients can
// have the same address, behind a load balancer for example, and one that sends nothing must not keep the others out.
type limitedConn struct {
	*net.TCPConn
	slots     chan struct{}
	bytesRead int
}

// Read implements io.Reader.
func (c *limitedConn) Read(p []byte) (int, error) {
	<-c.slots
	n, err := c.TCPConn.Read(p)
	c.slots <- struct{}{}
	c.bytesRead += n
	if c.bytesRead > maxHandshakeBytes {
		return 0, fmt.Errorf("it sent more than %d bytes for the handshake", maxHandshakeBytes)
	}
	return n, err
}
