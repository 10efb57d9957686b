package proxy

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/endpoints"
)

// answerProbes answers the first request of each connection, until ln is closed.
func answerProbes(ln net.Listener) {
	for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
		if f, err := readFrame(c); err == nil {
			c.Write(echo(f))
		}
		c.Close()
	}
}

// namedCluster returns a bootstrap address, and the address of the brokers that it lists. The brokers answer an opaque
// request with the cluster's id. With login, the proxy's own Metadata is refused.
func namedCluster(t *testing.T, id string, login bool, nodes ...int32) (bootstrap, broker string) {
	var port atomic.Int32
	serve := func(name string) func(peer) {
		return func(c peer) {
			for f, err := readFrame(c); err == nil; f, err = readFrame(c) {
				switch key, version := int16(f[5]), int16(f[7]); {
				case key == codec.KeyApiVersions:
					c.Write(reply(apiVersions(version, 1), idOf(f, false)))
				case login && strings.Contains(string(f), "ackproxy-probe"):
					return
				case key == codec.KeyMetadata:
					m := &kmsg.MetadataResponse{Version: version, ClusterID: &id}
					for _, node := range nodes {
						m.Brokers = append(m.Brokers, kmsg.MetadataResponseBroker{
							NodeID: node,
							Host:   "127.0.0.1",
							Port:   port.Load(),
						})
					}
					c.Write(reply(m, idOf(f, false)))
				default:
					c.Write(frameOf(append(f[8:12:12], name...)))
				}
			}
		}
	}

	broker = script(t, serve(id))
	at, _ := net.ResolveTCPAddr("tcp", broker)
	port.Store(int32(at.Port))
	return script(t, serve(id+" bootstrap")), broker
}

// probed starts a server, and waits for its first probe.
func probed(t *testing.T, cfg Config, upstream string) (*Server, *heard) {
	t.Helper()
	log := new(heard)
	cfg.Bootstrap, cfg.Advertise, cfg.Upstream, cfg.Log, cfg.DrainTimeout = "127.0.0.1:0", "127.0.0.1",
		[]string{upstream}, zerolog.New(log), 1
	bePatient(&cfg)

	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	serve(t, s)
	testkit.Eventually(t, "the first probe", func() bool { ended, _ := s.topology.LastProbe(); return ended })
	return s, log
}

func dialNode(t *testing.T, s *Server, id int32) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", s.node(id).Advertised.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

// answerTo returns the body of the answer, or "closed".
func answerTo(c net.Conn, request []byte) string {
	c.Write(request)
	f, err := readFrame(c)
	if err != nil {
		return "closed"
	}
	return string(f[8:])
}

func TestNotReadyWithoutAKafkaAnswer(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]string{
		"\x15\x03\x03\x00\x02\x02\x50": "upstream.tls.enabled",
		"":                             "upstream.tls.enabled",
		"HTTP/1.1 400\r\n":             "HTTP",
	} {
		s, _ := probed(t, Config{}, script(t, func(c peer) { readFrame(c); c.Write([]byte(answer)) }))
		answerTo(dial(t, s), opaque(1, 0))
		if err := s.Ready(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %q", answer, err, want)
		}
	}
}

func TestLargeBrokerIDs(t *testing.T) {
	t.Parallel()
	upstream, _ := namedCluster(t, "a", false, 100001, 100002)
	s, log := probed(t, Config{BrokerPortsBase: 19100}, upstream)
	if err := s.Ready(); !strings.Contains(fmt.Sprint(err), "listen.broker_ports.nodes") ||
		!strings.Contains(log.String(), "listen.broker_ports.nodes") {
		t.Errorf("Ready() = %v, want it and the log to name listen.broker_ports.nodes\n%s", err, log)
	}

	port := testkit.Ports(t, 1)
	s, log = probed(t, Config{BrokerPortsBase: port - 1, BrokerPorts: map[int32]int{100001: port}}, upstream)
	if n := testutil.ToFloat64(s.metrics.unservedBrokers); s.Ready() != nil || n != 1 ||
		answerTo(dialNode(t, s, 100001), opaque(1, 0)) != "a" {
		t.Errorf("Ready() = %v with %v unserved brokers, want nil, 1 and node 100001 served", s.Ready(), n)
	}
	if s.topology.OpenRoute(1) != nil || !strings.Contains(log.String(), "belongs to node 100001") {
		t.Error("node 1 may take the port of node 100001")
	}
}

func TestStateBelongsToItsCluster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, fields string
		login        bool
		first        string // who answers on the port of node 1 before a client has asked for metadata
	}{
		{"other upstream", `,"cluster_id":"old","upstream":["old:1"]`, false, "new"},
		{"other upstream with a login", `,"cluster_id":"old","upstream":["old:1"]`, true, "new bootstrap"},
		{"same name, other cluster", `,"cluster_id":"old","upstream":["UPSTREAM"]`, false, "new"},
		{"file without the fields", "", false, "new"},
		{"file without the fields, with a login", "", true, "old"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, old := namedCluster(t, "old", c.login, 1, 2)
			upstream, broker := namedCluster(t, "new", c.login, 1)
			file, metadata := filepath.Join(t.TempDir(), "nodes.json"), request(kmsg.NewPtrMetadataRequest(), 9, 1)
			os.WriteFile(file, fmt.Appendf(nil, `{"version":1,"nodes":{"1":%q,"2":%[1]q}%s}`, old,
				strings.ReplaceAll(c.fields, "UPSTREAM", upstream)), 0o600)
			s, _ := probed(t, Config{StateDir: filepath.Dir(file)}, upstream)

			running := dialNode(t, s, 1)
			if got := answerTo(running, opaque(1, 0)); got != c.first {
				t.Errorf("first response: got %q, want %q", got, c.first)
			}

			answerTo(running, metadata)
			answerTo(dial(t, s), metadata)
			if got := answerTo(running, opaque(2, 0)); got != map[bool]string{true: "closed", false: "new"}[c.login] {
				t.Errorf("running client: got %q, want closed with authentication and new without", got)
			}
			if one, two := answerTo(dialNode(t, s, 1), opaque(1, 0)),
				answerTo(dialNode(t, s, 2), opaque(1, 0)); one != "new" || two != "new bootstrap" {
				t.Errorf("the ports lead to %q and %q, want new and new bootstrap", one, two)
			}

			s.Shutdown(context.Background())
			want := fmt.Sprintf(`{"version":1,"nodes":{"1":%q},"cluster_id":"new","upstream":[%q]}`+"\n",
				broker, upstream)
			if got, _ := os.ReadFile(file); string(got) != want {
				t.Errorf("state file: got %swant %s", got, want)
			}
		})
	}
}

func TestConfirmedStateKeepsBrokersThatAreDown(t *testing.T) {
	t.Parallel()
	upstream, broker := namedCluster(t, "a", false, 1)
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "nodes.json"),
		fmt.Appendf(nil, `{"version":1,"nodes":{"1":%q,"2":"down.example:1"}}`, broker), 0o600)
	s, _ := probed(t, Config{StateDir: dir}, upstream)
	if addr := fmt.Sprint(s.topology.Targets(s.node(2))); addr != "[down.example:1]" {
		t.Errorf("node 2 is at %q, want [down.example:1]", addr)
	}
}

func TestNewerStateStaysUntouched(t *testing.T) {
	t.Parallel()
	const newer = `{"nodes":[1],"version":2}`
	upstream, _ := namedCluster(t, "a", false, 1)
	file := filepath.Join(t.TempDir(), "nodes.json")
	os.WriteFile(file, []byte(newer), 0o600)
	s, log := probed(t, Config{StateDir: filepath.Dir(file)}, upstream)
	s.Shutdown(context.Background())
	if got, _ := os.ReadFile(file); string(got) != newer || s.node(1) == nil ||
		!strings.Contains(log.String(), "newer ackproxy") {
		t.Errorf("state file: got %s, want it untouched, node 1 served and a warning\n%s", got, log)
	}
}

func TestKey95OfAnotherAPI(t *testing.T) {
	t.Parallel()
	upstream, _ := namedCluster(t, "a", false, 1)
	observed := new(recorder)
	s, _ := probed(t, Config{Observers: []policy.Observer{observed}}, upstream)
	other := frameOf([]byte("\x00\x5f\x00\x00\x00\x00\x00\x01\xff\xff\x00\x02x\x00"))
	if got := answerTo(dial(t, s), other); got != "a bootstrap" || len(observed.seen()) > 0 {
		t.Errorf("got response %q and %d outcomes, want the bootstrap broker's and none", got, len(observed.seen()))
	}
}

func TestLoginBoundToTheHostName(t *testing.T) {
	t.Parallel()
	names, err := endpoints.New("names", []byte(`{"rules": [{"advertise": "kafka{id}.example.test"}]}`))
	if err != nil {
		t.Fatal(err)
	}

	ownNames := []policy.EndpointMember{{Policy: names}}
	for _, c := range []struct {
		mechanism, text string
		code            int16
		lines           int
		endpoints       []policy.EndpointMember
	}{
		{"GSSAPI", "kafka/localhost", 0, 1, nil}, {"AWS_MSK_IAM", "sign the host name", 0, 1, nil},
		{"GSSAPI", "Logins", 33, 0, nil}, {"PLAIN", "Logins", 0, 0, nil},
		{"GSSAPI", "Logins", 0, 0, ownNames}, {"AWS_MSK_IAM", "Logins", 0, 0, ownNames},
	} {
		s, log := probed(t, Config{Endpoints: c.endpoints}, script(t, answering(func(f []byte) []byte {
			return reply(&kmsg.SASLHandshakeResponse{Version: 1, ErrorCode: c.code}, idOf(f, false))
		})))
		for range 2 {
			answerTo(dial(t, s), request(&kmsg.SASLHandshakeRequest{Mechanism: c.mechanism}, 1, 1))
		}
		if strings.Count(log.String(), c.text) != c.lines {
			t.Errorf("want %d log messages with %q for %s, got:\n%s", c.lines, c.text, c.mechanism, log)
		}
	}
}

// A broker that does not answer the probes still counts as reached once it has answered a client.
func TestReadyByAClientsAnswer(t *testing.T) {
	t.Parallel()
	s, _ := probed(t, Config{}, script(t, func(c peer) {
		if f, err := readFrame(c); err == nil && !strings.Contains(string(f), "ackproxy-probe") {
			c.Write(echo(f))
		}
	}))
	if s.Ready() == nil {
		t.Error("ready before any answer")
	}

	told(dial(t, s), opaque(1, 10))
	if err := s.Ready(); err != nil {
		t.Error(err)
	}
}

func TestRunningProxyWatchesItsState(t *testing.T) {
	t.Parallel()
	upstream, _ := namedCluster(t, "a", false, 1)
	dir := t.TempDir()
	_, log := probed(t, Config{StateDir: dir}, upstream)
	testkit.Eventually(t, "the file to be written again", func() bool {
		os.Remove(filepath.Join(dir, "nodes.json")) // repeated, because a save of new brokers may come in between
		return strings.Contains(log.String(), "is written again")
	})
}
