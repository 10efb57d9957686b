package kafkaclient

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// misadvertised is a listener that names a loopback address where nothing listens.
type misadvertised struct{ net.Listener }

func (m misadvertised) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv6loopback, Port: m.Listener.Addr().(*net.TCPAddr).Port}
}

func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The brokers advertise addresses that cannot be reached, and their certificate has another name.
func TestUpstreamNodes(t *testing.T) {
	ca := certgen.NewCA("test")
	server := ca.Server([]string{"kafka.test"})
	pair, err := tls.X509KeyPair(server.Cert, server.Key)
	if err != nil {
		t.Fatal(err)
	}

	up := &Upstream{Nodes: map[int32]string{}, TLS: &TLS{CA: writeFile(t, string(ca.Cert)), ServerName: "kafka.test"}}
	k := testkit.Broker(t, kfake.NumBrokers(3), kfake.SeedTopics(3, "t"),
		kfake.ListenFn(func(network, address string) (net.Listener, error) {
			l, err := tls.Listen(network, address, &tls.Config{Certificates: []tls.Certificate{pair}})
			if err == nil {
				up.Nodes[int32(len(up.Nodes))] = l.Addr().String()
			}
			return misadvertised{l}, err
		}))

	up.Bootstrap = []string{up.Nodes[0]}
	for _, c := range []Cluster{{}, {Bootstrap: []string{"SSL://" + up.Nodes[0] + ","}, TLS: &TLS{CA: up.TLS.CA}}} {
		c = c.Resolve(up)
		opts, err := c.Options("test")
		if err != nil {
			t.Fatal(err)
		}

		client, err := kgo.NewClient(append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		for node := range int32(3) {
			if err := k.MoveTopicPartition("t", node, node); err != nil {
				t.Fatal(err)
			}
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: node}).FirstErr(); err != nil {
				t.Fatalf("produce through %v to node %d failed: %v", c.Bootstrap, node, err)
			}
		}
	}
}

func TestResolve(t *testing.T) {
	up := &Upstream{
		Bootstrap:   []string{"a:1", "b:1"},
		Nodes:       map[int32]string{1: "x:1"},
		HostPattern: "k-{id}:2",
		TLS:         &TLS{Cert: "c", Key: "k", ServerName: "n"},
	}

	if c := (Cluster{Bootstrap: []string{"other:1"}, TLS: &TLS{}}).Resolve(up); c.upstream != nil || *c.TLS != (TLS{}) {
		t.Errorf("another cluster takes settings of the upstream: %+v", c)
	}
	if c := (Cluster{Bootstrap: []string{"B:1"}, TLS: &TLS{}}).Resolve(up); c.upstream == nil ||
		*c.TLS != (TLS{ServerName: "n"}) {
		t.Errorf("the same cluster: got %+v with TLS %+v, want the upstream and only its server name", c, c.TLS)
	}
	if got := fmt.Sprint(up.Address(1, "y:1"), " ", up.Address(2, "y:1")); got != "x:1 k-2:2" {
		t.Errorf("addresses of nodes 1 and 2: got %q, want x:1 k-2:2", got)
	}
}
