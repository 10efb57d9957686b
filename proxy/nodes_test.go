package proxy

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// nothingBound fails the test if one of the ports is still in use.
func nothingBound(t *testing.T, ports ...int) {
	t.Helper()
	for _, port := range ports {
		ln, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Errorf("left bound: %v", err)
			continue
		}
		ln.Close()
	}
}

// After a restart, the proxy opens the brokers' ports again, with the same numbers, before a client asks for metadata.
func TestStateFileServesNodesAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base := testkit.Ports(t, 8)
	cfg := Config{
		Bootstrap:       fmt.Sprint("127.0.0.1:", base),
		Advertise:       "127.0.0.1",
		BrokerPortsBase: base + 1,
		StateDir:        dir,
	}

	first, second := script(t, answering(echo)), script(t, answering(echo))
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	guide := s.topology.NewAddressMapper(nil, nil)
	for id, addr := range map[int32]string{2: first, 5: second} {
		to, _ := net.ResolveTCPAddr("tcp", addr)
		if host, port, ok := guide.AdvertisedAddress(id, "127.0.0.1", int32(to.Port)); !ok || host != "127.0.0.1" ||
			int(port) != base+1+int(id) {
			t.Fatalf("node %d: got %s:%d, %v, want 127.0.0.1:%d", id, host, port, ok, base+1+int(id))
		}
	}

	s.Shutdown(context.Background())
	text, err := os.ReadFile(filepath.Join(dir, "nodes.json"))
	if want := fmt.Sprintf(`{"version":1,"nodes":{"2":%q,"5":%q}}`, first, second); err != nil ||
		strings.TrimSpace(string(text)) != want {
		t.Errorf("nodes.json: error %v, got %s, want %s", err, text, want)
	}
	if s, err = New(cfg); err != nil {
		t.Fatal(err)
	}

	serve(t, s)
	for id, addr := range map[int32]string{2: first, 5: second} {
		c, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", base+1+int(id)))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		c.SetDeadline(time.Now().Add(time.Minute))
		c.Write(opaque(1, 0))
		if f, err := readFrame(c); err != nil || idOf(f, true) != 1 {
			t.Errorf("node %d: did not get response 1 (error: %v)", id, err)
		}
		if l := s.Listeners(); len(l) != 3 || l[1].Name != "broker-2" || l[2].Name != "broker-5" ||
			id == 5 && l[2].Upstream != fmt.Sprint([]string{addr}) {
			t.Errorf("listeners: got %+v, want bootstrap, broker-2, and broker-5 with its saved address", l)
		}
	}
}

// If the state directory or file cannot be used, the error says what to do, and no port stays bound.
func TestUnusableState(t *testing.T) {
	t.Parallel()
	port := testkit.Ports(t, 1)
	file := filepath.Join(t.TempDir(), "file")
	os.WriteFile(file, nil, 0o600)
	asDir := t.TempDir()
	os.Mkdir(filepath.Join(asDir, "nodes.json"), 0o700)

	for dir, says := range map[string]string{
		filepath.Join(file, "state"): "state.dir",
		"/dev/null":                  "state.dir",
		asDir:                        "nodes.json",
	} {
		_, err := New(Config{Bootstrap: fmt.Sprint("127.0.0.1:", port), StateDir: dir})
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: got %v, want an error with %q", dir, err, says)
		}
	}

	for _, text := range []string{"{]", "[", "[]", "nodes", `{"version":0}`, `{"version":1,"nodes":{"x":"a:1"}}`,
		`{"version":1,"nodes":{"-1":"a:1"}}`,
		`{"version":1,"nodes":{"1":"no port"}}`, `{"version":1,"nodes":{"1":7}}`} {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, "nodes.json"), []byte(text), 0o600)
		_, err := New(Config{Bootstrap: fmt.Sprint("127.0.0.1:", port), StateDir: dir})
		if err == nil || !strings.Contains(err.Error(), filepath.Join(dir, "nodes.json")) ||
			!strings.Contains(err.Error(), "remove it") || strings.Contains(err.Error(), "nil") {
			t.Errorf("%q: got %v, want an error that names the file and says to remove it", text, err)
		}
		if left, _ := os.ReadFile(filepath.Join(dir, "nodes.json")); string(left) != text {
			t.Errorf("%q was replaced with %q", text, left)
		}
	}

	nothingBound(t, port)
}

// If another program uses a broker's port, the proxy still starts, and serves the other brokers. It binds the port once
// it is free.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	base, log := testkit.Ports(t, 4), new(heard)
	taken, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", base+3))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	upstream := script(t, answering(echo))
	cfg := Config{
		Upstream:        []string{upstream},
		Bootstrap:       fmt.Sprint("127.0.0.1:", base),
		BrokerPortsBase: base,
		Nodes:           map[int32]string{1: "a:1", 2: "b:1", 3: "c:1"},
		Log:             zerolog.New(log),
	}

	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Listeners()) != 3 || s.node(3) != nil || !strings.Contains(log.String(), "broker-3") {
		t.Errorf("listeners: got %+v, want 3, with broker-3 left out and logged\n%s", s.Listeners(), log)
	}
	if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), "listen.bootstrap") {
		t.Errorf("a second one on the same port: %v", err)
	}

	s.topology.ProbeInterval = time.Millisecond
	serve(t, s)
	taken.Close()
	testkit.Eventually(t, "the port is bound", func() bool { return s.node(3) != nil })
}

// If a response names a broker at a new address, new connections go there. The broker's port on the proxy stays the
// same.
func TestNodeMoves(t *testing.T) {
	t.Parallel()
	hello := func(name string) string {
		return script(t, answering(func(f []byte) []byte { return frameOf(append(f[8:12:12], name...)) }))
	}
	where := make(chan string, 1)
	bootstrap := script(t, answering(func(f []byte) []byte {
		m := kmsg.NewPtrMetadataResponse()
		m.SetVersion(9)
		b := kmsg.NewMetadataResponseBroker()
		to, _ := net.ResolveTCPAddr("tcp", <-where)
		b.NodeID, b.Host, b.Port = 4, "127.0.0.1", int32(to.Port)
		m.Brokers = append(m.Brokers, b)
		return reply(m, idOf(f, false))
	}))

	s := start(t, Config{Upstream: []string{bootstrap}, StateDir: t.TempDir()}, nil)
	c := dial(t, s)
	port := int32(0)
	for _, name := range []string{"old", "new"} {
		where <- hello(name)
		c.Write(request(kmsg.NewPtrMetadataRequest(), 9, 1))
		f, err := readFrame(c)
		m := kmsg.NewPtrMetadataResponse()
		m.SetVersion(9)

		if err != nil || m.ReadFrom(f[9:]) != nil || len(m.Brokers) != 1 || port != 0 && m.Brokers[0].Port != port {
			t.Fatalf("metadata: got error %v and brokers %v, want one broker on an unchanged port", err, m.Brokers)
		}

		port = m.Brokers[0].Port
		n, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Fatal(err)
		}
		defer n.Close()

		n.SetDeadline(time.Now().Add(time.Minute))
		n.Write(opaque(2, 0))
		if f, err = readFrame(n); err != nil || string(f[8:]) != name {
			t.Errorf("%v, answered by %q, want %q", err, f, name)
		}
	}
}

// If the proxy is configured with its own listener as upstream, under any name, it does not connect to itself.
func TestDialsItself(t *testing.T) {
	t.Parallel()
	port := testkit.Ports(t, 1)
	s, err := New(Config{Bootstrap: fmt.Sprint("127.0.0.1:", port), Upstream: []string{fmt.Sprint("localhost:", port)}})
	if err != nil {
		t.Fatal(err)
	}

	s.topology.ProbeInterval = time.Hour
	s.topology.MarkReached()
	serve(t, s)

	if c, err := net.Dial("tcp", s.Addr()); err == nil { // fails if the connection is reset at once
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Minute))
		if p, err := closedBy(c); err != nil || len(p) != 0 {
			t.Errorf("got error %v and bytes %q, want a close without a response", err, p)
		}
	}

	testkit.Eventually(t, "the refusal", func() bool {
		return testutil.ToFloat64(s.metrics.connectionsTotal.WithLabelValues("broker", "dial_error")) > 0
	})

	if n := testutil.ToFloat64(s.metrics.connectionsTotal.WithLabelValues("broker", "ok")); n != 0 {
		t.Errorf("connected to itself %v times", n)
	}
}
