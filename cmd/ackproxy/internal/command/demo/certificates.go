package demo

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// certificates has the certificates for TLS. The zero value means no TLS. The proxy and the dead-letter policy read
// certificates from files, which are in a temporary directory.
type certificates struct {
	dir              string
	brokers, clients *tls.Config
}

// newCertificates creates the certificates. The caller must remove dir, even after an error.
func newCertificates() (k certificates, err error) {
	if k.dir, err = os.MkdirTemp("", "ackproxy-demo-"); err != nil {
		return k, err
	}

	authority := certgen.NewCA("ackproxy demo")
	own := authority.Server([]string{"127.0.0.1"})
	pair, err := tls.X509KeyPair(own.Cert, own.Key)
	if err = errors.Join(err, own.Write(k.dir), os.WriteFile(k.caPath(), authority.Cert, 0o600)); err != nil {
		return k, err
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(authority.Leaf)
	k.brokers = &tls.Config{Certificates: []tls.Certificate{pair}}
	k.clients = &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1"}
	return k, nil
}

// applyToProxyConfig makes a proxy use the certificates, if there are any.
func (k *certificates) applyToProxyConfig(c *config.Config) {
	if k.dir != "" {
		c.Listen.TLS.Cert, c.Listen.TLS.Key = filepath.Join(k.dir, "tls.crt"), filepath.Join(k.dir, "tls.key")
		c.Upstream.TLS = config.UpstreamTLS{Enabled: true, CA: k.caPath()}
	}
}

func (k *certificates) caPath() string { return filepath.Join(k.dir, "ca.crt") }
