package proxy

import (
	"fmt"
	"net"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/policy"
)

// setCertPrincipal records the principal of the client's certificate. If the client authenticates with SASL, that name
// replaces this one, as it does for the broker.
func (c *conn) setCertPrincipal(principal *policy.Principal) {
	c.certPrincipal = principal
	c.info.Certificate = principal.Name
	c.principal.Store(principal)
}

// sharesCertificate reports whether any client could act with the proxy's own identity. That is so if brokers see the
// proxy's certificate, and clients can connect from other machines.
func (c *Config) sharesCertificate() bool {
	host, _, _ := net.SplitHostPort(c.Bootstrap)
	ip := net.ParseIP(host)
	remote := (host != "localhost" && !ip.IsLoopback()) || len(c.ProxyProtocolFrom) > 0
	return c.BrokerTLS != nil && c.BrokerTLS.Lends() && remote
}

// requireClientAuth returns an error if the broker would serve the request with the proxy's identity instead of the
// client's. This ends when the broker has accepted the client's own credentials.
func (r *requestHandler) requireClientAuth(key int16) error {
	precedesAuth := key == codec.KeyApiVersions || isSASL(key)
	if !r.conn.srv.sharesCertificate || precedesAuth || r.conn.principal.Load().VerifiedBy == "broker" {
		return nil
	}
	return fmt.Errorf("%w: all clients share the certificate of the proxy (upstream.tls.cert); clients must authenticate with SASL first, or listen.bootstrap must be a loopback address without the PROXY protocol",
		certs.ErrIdentity)
}
