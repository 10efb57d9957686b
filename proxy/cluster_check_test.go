package proxy

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// remembering starts a server that has saved a broker of the cluster "ours" as node 2. saved returns its state file.
func remembering(t *testing.T, bootstrap, broker string) (s *Server, saved func() string) {
	file := filepath.Join(t.TempDir(), "nodes.json")
	os.WriteFile(file, fmt.Appendf(nil, `{"version":1,"nodes":{"2":%q},"cluster_id":"ours","upstream":[%q]}`, broker,
		bootstrap), 0o600)
	s, _ = probed(t, Config{StateDir: filepath.Dir(file), DialTimeout: testkit.Patience}, bootstrap)
	return s, func() string {
		text, _ := os.ReadFile(file)
		return string(text)
	}
}

// answerAt is answerTo on a new connection, which may be reset at once.
func answerAt(addr string, request []byte) string {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return "closed"
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testkit.Patience))
	return answerTo(c, request)
}

func TestRememberedAddressIsChecked(t *testing.T) {
	t.Parallel()
	requests := map[string][]byte{
		"small":  opaque(1, 0),
		"large":  opaque(1, 1<<20),
		"acks=0": request(&kmsg.ProduceRequest{}, 7, 1),
	}

	for cluster, want := range map[string]string{"ours": "ours", "other": "closed"} {
		for _, login := range []bool{false, true} {
			for _, node := range []int32{-1, 2} {
				for kind, frame := range requests {
					if kind == "acks=0" && cluster == "ours" {
						continue // it has no response
					}

					t.Run(fmt.Sprintf("%s login=%v node=%d %s", cluster, login, node, kind), func(t *testing.T) {
						_, broker := namedCluster(t, cluster, login, 2)
						s, saved := remembering(t, testkit.UnusedAddress(t), broker)
						if got := answerAt(s.node(node).Advertised.String(), frame); got != want {
							t.Fatalf("response: got %q, want %q", got, want)
						}
						if err := s.Ready(); !login && (err == nil) != (cluster == "ours") {
							t.Errorf("Ready() = %v, want nil only for our cluster", err)
						}

						s.Shutdown(t.Context())
						if strings.Contains(saved(), broker) != (cluster == "ours") {
							t.Errorf("saved state: got %s, want the broker in it only for our cluster", saved())
						}
					})
				}
			}
		}
	}
}

func TestRemovedBrokerIsForgotten(t *testing.T) {
	t.Parallel()
	bootstrap, _ := namedCluster(t, "ours", false, 1)
	_, removed := namedCluster(t, "other", false, 1, 2)
	s, saved := remembering(t, bootstrap, removed)
	testkit.Eventually(t, "the saved brokers", func() bool { return strings.Contains(saved(), `"1":`) })

	if strings.Contains(saved(), removed) {
		t.Errorf("the saved state still has the removed broker: %s", saved())
	}

	answerTo(dialNode(t, s, 2), request(kmsg.NewPtrMetadataRequest(), 9, 1))
	for node, want := range map[int32]string{1: "ours", 2: "ours bootstrap"} {
		if got := answerTo(dialNode(t, s, node), opaque(1, 0)); got != want {
			t.Errorf("the port of node %d leads to %q, want %q", node, got, want)
		}
	}
}

// A client would give up for good, and a wrong password must not make the proxy forget a broker.
func TestLoginRefusedAtRememberedAddress(t *testing.T) {
	t.Parallel()
	broker := script(t, answering(func(f []byte) []byte {
		return reply(&kmsg.SASLHandshakeResponse{Version: 1, ErrorCode: 33}, idOf(f, false))
	}))
	s, saved := remembering(t, testkit.UnusedAddress(t), broker)
	got := answerAt(s.Addr(), request(&kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1, 1))
	s.Shutdown(t.Context())
	if got != "closed" || !strings.Contains(saved(), broker) {
		t.Errorf("got response %q and state %s, want a close and the broker still saved", got, saved())
	}
}

// The cluster loses both brokers before any answer has told the proxy, and another gets the address of the second.
func TestAddressChangesItsCluster(t *testing.T) {
	t.Parallel()
	port := testkit.Ports(t, 2)
	ours := testkit.Broker(t, kfake.ClusterID("ours"), kfake.Ports(port, port+1))
	s, log := probed(t, Config{DialTimeout: testkit.Patience}, ours.ListenAddrs()[0])
	ours.Close()
	testkit.Broker(t, kfake.ClusterID("other"), kfake.Ports(port+1))
	if answerAt(s.Addr(), request(kmsg.NewPtrApiVersionsRequest(), 0, 1)) != "closed" ||
		!strings.Contains(log.String(), "another cluster answers") {
		t.Errorf("a client was sent to the other cluster\n%s", log)
	}
}

// The proxy restarts while a broker does. A client may still know its port, or learn it from another replica.
func TestAbsentBrokerKeepsItsPort(t *testing.T) {
	t.Parallel()
	bootstrap, _ := namedCluster(t, "ours", true, 1, 2)
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "nodes.json"),
		fmt.Appendf(nil, `{"version":1,"absent":[2],"cluster_id":"ours","upstream":[%q]}`, bootstrap), 0o600)
	s, _ := probed(t, Config{StateDir: dir, DialTimeout: testkit.Patience}, bootstrap)
	for _, want := range []string{"closed", "ours"} {
		if got := answerAt(s.node(2).Advertised.String(), opaque(1, 0)); got != want {
			t.Errorf("the client gets %q, not %q", got, want)
		}
	}
}
