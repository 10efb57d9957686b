package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// gate is a gateway with TLS on both sides, in front of one listener of the brokers. It authenticates clients in the
// same way as that listener.
type gate struct {
	*gateway.Gateway
	cluster *kafka.Cluster
	to      kafka.Listener
	own     string            // directory of the certificate for clients
	users   string            // directory of the certificates for brokers, one for each user
	newest  *x509.Certificate // the certificate in own
}

func newGate(t *testing.T, c *kafka.Cluster, to kafka.Listener) *gate {
	t.Helper()
	d := dir(t)
	g := &gate{cluster: c, to: to, own: filepath.Join(d, "own"), users: filepath.Join(d, "users")}
	g.renew(t)
	listen := map[string]any{"cert": filepath.Join(g.own, "tls.crt"), "key": filepath.Join(g.own, "tls.key")}
	upstream := map[string]any{"enabled": true, "ca": c.CAFile()}
	if to == kafka.MTLS {
		listen["client_ca"], listen["client_auth"], listen["principal_rules"] = c.CAFile(), "require", []string{kafka.PrincipalRule}
		upstream["cert"], upstream["key"], upstream["principals"] = c.Certificate(proxyUser), c.Certificate(proxyUser), g.users
	}
	text, err := json.Marshal(map[string]any{"listen": map[string]any{"tls": listen}, "upstream": map[string]any{"tls": upstream}})
	if err != nil {
		t.Fatal(err)
	}
	g.Gateway = proxy(t, c, gateway.Options{Upstream: c.At(to), Args: attackConfig(t, c, string(text), "")}) // JSON is YAML
	return g
}

// renew replaces all certificates.
func (g *gate) renew(t *testing.T) {
	t.Helper()
	own := g.cluster.CA.Server([]string{gateway.Host})
	for dir, pair := range map[string]certgen.Pair{g.own: own, filepath.Join(g.users, alice): g.cluster.CA.Client(alice)} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := pair.Write(dir); err != nil {
			t.Fatal(err)
		}
	}
	g.newest = own.Leaf
}

// renewed opens new connections as Alice until the gateway shows the newest certificate. No connection may fail.
func (g *gate) renewed(t *testing.T) {
	t.Helper()
	if gateway.Direct() {
		return
	}
	pair, err := tls.LoadX509KeyPair(g.cluster.Certificate(alice), g.cluster.Certificate(alice))
	if err != nil {
		t.Fatal(err)
	}
	testkit.Within(t, time.Minute, "the new certificate before "+string(g.to), func() bool {
		var shown *x509.Certificate
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{pair}, VerifyConnection: func(s tls.ConnectionState) error {
			shown = s.PeerCertificates[0]
			return nil
		}}
		config.RootCAs.AppendCertsFromPEM(g.cluster.CA.Cert)
		o := []kgo.Opt{kgo.SeedBrokers(g.Bootstrap()), kgo.DialTLSConfig(config)}
		if g.to == kafka.SASLS {
			o = append(o, as(alice))
		}
		cl, err := kgo.NewClient(o...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		if err := cl.Ping(within(t, testkit.Patience)); err != nil {
			t.Fatal(err)
		}
		return shown.Equal(g.newest)
	})
}

// named checks that each audit line of a client has its principal and says how the principal was verified.
func named(t *testing.T, lines []*event.Event, one *client.Client, w way) {
	t.Helper()
	for _, l := range lines {
		if a := l.Actor; a.Claimed.ClientID != nil && *a.Claimed.ClientID == one.ID {
			if got := (actor{a.Principal, a.PrincipalSource, a.VerifiedBy}); got != w.audited {
				t.Fatalf("%s: audited as %+v, not as %+v", one.ID, got, w.audited)
			}
		}
	}
}
