package run

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// brokerTLS returns a configuration for both sides of a broker's connections, and the file with its authority.
func brokerTLS(t *testing.T) (config *tls.Config, caFile string) {
	t.Helper()
	ca := certgen.NewCA("test")
	server := ca.Server([]string{"localhost", "127.0.0.1"})

	pair, err := tls.X509KeyPair(server.Cert, server.Key)
	if err != nil {
		t.Fatal(err)
	}

	caFile = filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(caFile, ca.Cert, 0o600); err != nil {
		t.Fatal(err)
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(ca.Leaf)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: trusted, ServerName: "localhost"}, caFile
}

// serveClients gives each of some new clients one attempt.
func serveClients(t *testing.T, when, address string) {
	t.Helper()
	for i := range 5 {
		client, err := kgo.NewClient(kgo.SeedBrokers(address), kgo.RequestRetries(0),
			kgo.RequestTimeoutOverhead(testkit.Patience))
		if err != nil {
			t.Fatal(err)
		}
		_, err = kafkaclient.Metadata(t.Context(), client.SeedBrokers()[0])
		client.Close()
		if err != nil {
			t.Fatalf("%s, client %d is not served: %v", when, i, err)
		}
	}
}

// New clients and the proxy's own clients start at the other brokers, also after a restart of the proxy.
func TestBootstrapBrokerHangsUp(t *testing.T) {
	t.Parallel()
	for _, way := range testkit.HangUps {
		for _, secure := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s tls=%v", way, secure), func(t *testing.T) {
				t.Parallel()
				bootstrapBrokerHangsUp(t, way, secure)
			})
		}
	}
}

func bootstrapBrokerHangsUp(t *testing.T, way testkit.HangUp, secure bool) {
	options := []kfake.Opt{kfake.NumBrokers(2), kfake.SeedTopics(1, "audit", "audit.index")}
	settings := "audit: {sinks: [{type: kafka, topic: audit}]}\n"
	var config *tls.Config
	if secure {
		var ca string
		config, ca = brokerTLS(t)
		options = append(options, kfake.TLS(config))
		settings += "upstream: {tls: {enabled: true, ca: " + ca + "}}"
	}

	k := testkit.Broker(t, options...)
	bootstrap, kill := testkit.Balancer(t, k.ListenAddrs()[0], config, way)
	state := t.TempDir()
	args := []string{"-c", clitest.ConfigFile(t, settings), "--upstream", bootstrap, "--state", state}
	p := clitest.Start(t, args...)
	testkit.Eventually(t, "the saved brokers", func() bool {
		saved, _ := os.ReadFile(filepath.Join(state, "nodes.json"))
		return strings.Contains(string(saved), k.ListenAddrs()[1])
	})

	kill()
	serveClients(t, "after the broker's death", p.Address)
	if way == testkit.AfterAnswer {
		return // to a new process, that is how a live broker looks that wants a login
	}

	p.Signal(syscall.SIGTERM)
	p.Wait()

	sent := k.PartitionInfo("audit", 0).HighWatermark
	p = clitest.Start(t, args...)
	testkit.Eventually(t, "readiness", func() bool { status, _ := p.Get("/readyz"); return status == 200 })
	serveClients(t, "after a restart", p.Address)
	testkit.Eventually(t, "audit lines of the second run", func() bool {
		return k.PartitionInfo("audit", 0).HighWatermark > sent
	})
}
