package demo

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/internal/certs"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/proxy"
)

// keys has the certificates for TLS. The zero value means no TLS. The proxy and the dead-letter policy read
// certificates from files, which are in a temporary directory.
type keys struct {
	dir              string
	brokers, clients *tls.Config
	listen           *proxy.ClientTLS
	upstream         *certs.Client
}

// newKeys creates the certificates. The caller must remove dir, even after an error.
func newKeys() (k keys, err error) {
	if k.dir, err = os.MkdirTemp("", "ackproxy-demo-"); err != nil {
		return k, err
	}
	authority := certgen.NewCA("ackproxy demo")
	own := authority.Server([]string{"127.0.0.1"})
	pair, err := tls.X509KeyPair(own.Cert, own.Key)
	if err = errors.Join(err, own.Write(k.dir), os.WriteFile(k.ca(), authority.Cert, 0o600)); err != nil {
		return k, err
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(authority.Leaf)
	k.brokers, k.clients = &tls.Config{Certificates: []tls.Certificate{pair}}, &tls.Config{RootCAs: trusted, ServerName: "127.0.0.1"}
	server, err := certs.NewServer(certs.ServerOptions{Cert: filepath.Join(k.dir, "tls.crt"), Key: filepath.Join(k.dir, "tls.key")})
	if err != nil {
		return k, err
	}
	k.listen = &proxy.ClientTLS{Certs: server}
	k.upstream, err = certs.NewClient(certs.ClientOptions{CA: k.ca()})
	return k, err
}

func (k *keys) ca() string { return filepath.Join(k.dir, "ca.crt") }
