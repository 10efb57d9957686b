package kafkaclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestCluster connects to a broker that requires a client certificate and a login.
func TestCluster(t *testing.T) {
	dir, ca := t.TempDir(), certgen.NewCA("test")
	broker, own := ca.Server([]string{"127.0.0.1"}), ca.Client("alice")
	pair, err := tls.X509KeyPair(broker.Cert, broker.Key)
	if err != nil {
		t.Fatal(err)
	}

	pool := x509.NewCertPool()
	pool.AddCert(ca.Leaf)
	cluster := testkit.Broker(t, kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-256", "alice", "secret"),
		kfake.TLS(&tls.Config{
			Certificates: []tls.Certificate{pair},
			ClientAuth:   tls.RequireAndVerifyClientCert,
			ClientCAs:    pool,
		}))

	for name, text := range map[string][]byte{
		"ca":       ca.Cert,
		"cert":     own.Cert,
		"key":      own.Key,
		"password": []byte("secret\n"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	t.Chdir(dir)
	for text, works := range map[string]bool{
		`{tls: {ca: ca, cert: cert, key: key}, sasl: {mechanism: SCRAM-SHA-256, username: alice, password_file: password}}`: true,
		`{tls: {ca: ca}, sasl: {mechanism: SCRAM-SHA-256, username: alice, password_file: password}}`:                       false,
		`{tls: {ca: ca, cert: cert, key: key}}`: false,
	} {
		c, _ := settings.Read[Cluster]([]byte(text))
		c.Bootstrap = cluster.ListenAddrs()
		opts, err := c.Options("test")
		if err != nil {
			t.Fatal(err)
		}

		client, err := kgo.NewClient(append(opts, kgo.RequestRetries(0))...)
		if err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		if err := client.Ping(ctx); (err == nil) != works {
			t.Errorf("Ping with %s: got %v, want success: %v", text, err, works)
		}

		cancel()
		client.Close()
	}
}

// TestEmptyPassword checks that the error names the empty file.
func TestEmptyPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := Cluster{SASL: &SASL{Mechanism: "PLAIN", Username: "alice", PasswordFile: file}}
	if _, err := c.Options("test"); err == nil ||
		!strings.Contains(err.Error(), "sasl.password_file: the file is empty") {
		t.Error(err)
	}
}
