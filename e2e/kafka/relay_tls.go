package kafka

import (
	"crypto/tls"
	"os"
	"path/filepath"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// RelayTLS returns the configuration for relays that terminate TLS in front of the listener RELAYED, and the file with
// their authority. The certificate is also valid for hostNames.
func (c *Cluster) RelayTLS(hostNames ...string) (config *tls.Config, caFile string, err error) {
	ca := certgen.NewCA("relays")
	pair := ca.Server(append([]string{RelayHost, "127.0.0.1"}, hostNames...))
	certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		return nil, "", err
	}
	caFile = filepath.Join(c.Dir, "relay-ca.crt")
	return &tls.Config{Certificates: []tls.Certificate{certificate}}, caFile, os.WriteFile(caFile, ca.Cert, 0o644)
}
