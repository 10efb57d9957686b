package proxy

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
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
	cfg := Config{Bootstrap: fmt.Sprint("127.0.0.1:", base), Advertise: "127.0.0.1", BrokerPortsBase: base + 1, StateDir: dir}
	first, second := script(t, answering(echo)), script(t, answering(echo))
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for id, addr := range map[int32]string{2: first, 5: second} {
		to, _ := net.ResolveTCPAddr("tcp", addr)
		if host, port, ok := s.advertise(id, "127.0.0.1", int32(to.Port)); !ok || host != "127.0.0.1" || int(port) != base+1+int(id) {
			t.Fatal(host, port, ok)
		}
	}
	s.Shutdown(context.Background())
	text, err := os.ReadFile(filepath.Join(dir, "nodes.json"))
	if want := fmt.Sprintf(`{"version":1,"nodes":{"2":%q,"5":%q}}`, first, second); err != nil || strings.TrimSpace(string(text)) != want {
		t.Errorf("%v, %s, want %s", err, text, want)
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
			t.Errorf("node %d: %v", id, err)
		}
		if l := s.Listeners(); len(l) != 3 || l[1].Name != "broker-2" || l[2].Name != "broker-5" || id == 5 && l[2].Upstream != fmt.Sprint([]string{addr}) {
			t.Errorf("%+v", l)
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
	for dir, says := range map[string]string{filepath.Join(file, "state"): "state.dir", "/dev/null": "state.dir", asDir: "nodes.json"} {
		_, err := New(Config{Bootstrap: fmt.Sprint("127.0.0.1:", port), StateDir: dir})
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", dir, err)
		}
	}
	for _, text := range []string{"{]", "[", "[]", "nodes", `{"version":0}`, `{"version":1,"nodes":{"x":"a:1"}}`, `{"version":1,"nodes":{"-1":"a:1"}}`,
		`{"version":1,"nodes":{"1":"no port"}}`, `{"version":1,"nodes":{"1":7}}`} {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, "nodes.json"), []byte(text), 0o600)
		_, err := New(Config{Bootstrap: fmt.Sprint("127.0.0.1:", port), StateDir: dir})
		if err == nil || !strings.Contains(err.Error(), filepath.Join(dir, "nodes.json")) || !strings.Contains(err.Error(), "remove it") || strings.Contains(err.Error(), "nil") {
			t.Errorf("%q: %v", text, err)
		}
		if left, _ := os.ReadFile(filepath.Join(dir, "nodes.json")); string(left) != text {
			t.Errorf("%q was replaced with %q", text, left)
		}
	}
	nothingBound(t, port)
}

// A full disk does not prevent a start. The proxy keeps the nodes that it knows.
func TestStateDiskFull(t *testing.T) {
	createTemp = func(dir, _ string) (*os.File, error) {
		return nil, &os.PathError{Op: "open", Path: dir, Err: syscall.ENOSPC}
	}
	defer func() { createTemp = os.CreateTemp }()
	dir, log := t.TempDir(), new(heard)
	known := `{"version":1,"nodes":{"7":"kafka-7.example:9092"}}`
	os.WriteFile(filepath.Join(dir, "nodes.json"), []byte(known), 0o600)
	s, err := New(Config{Bootstrap: "127.0.0.1:0", StateDir: dir, Log: zerolog.New(log)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(context.Background())
	if s.node(7) == nil || !strings.Contains(log.String(), "disk of state.dir is full") {
		t.Errorf("%+v\n%s", s.Listeners(), log)
	}
	if left, _ := os.ReadFile(filepath.Join(dir, "nodes.json")); string(left) != known {
		t.Errorf("the state is %q", left)
	}
}

// If the disk is slow to save the state file, no request waits for it, and many new brokers cause only a few writes.
func TestStateDiskHangs(t *testing.T) {
	const brokers = 300
	m := kmsg.NewPtrMetadataResponse()
	m.SetVersion(9)
	for id := range int32(brokers) {
		b := kmsg.NewMetadataResponseBroker()
		b.NodeID, b.Host, b.Port = id, fmt.Sprint("kafka-", id, ".example"), 9092
		m.Brokers = append(m.Brokers, b)
	}
	s := start(t, Config{Upstream: []string{script(t, answering(func(f []byte) []byte { return reply(m, idOf(f, false)) }))}, StateDir: t.TempDir()}, nil)
	written := make(chan struct{})
	var files atomic.Int64
	createTemp = func(dir, pattern string) (*os.File, error) {
		files.Add(1)
		<-written
		return os.CreateTemp(dir, pattern)
	}
	defer func() { createTemp = os.CreateTemp }()
	c := dial(t, s)
	c.SetDeadline(time.Now().Add(20 * time.Second))
	c.Write(request(kmsg.NewPtrMetadataRequest(), 9, 1))
	f, err := readFrame(c)
	close(written)
	got := kmsg.NewPtrMetadataResponse()
	got.SetVersion(9)
	if err != nil || got.ReadFrom(f[9:]) != nil || len(got.Brokers) != brokers {
		t.Errorf("%v, %d brokers", err, len(got.Brokers))
	}
	c.Close()
	if err := s.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(s.nodes.file)
	if err != nil || strings.Count(string(text), ".example:9092") != brokers || files.Load() > 3 {
		t.Errorf("%q, %v, written %d times", text, err, files.Load())
	}
}

// If upstream.bootstrap has two listeners of a broker, answers name the broker at two addresses in turn. The proxy then
// stays with the latest new address. If the broker has really moved back, the proxy uses the earlier address once the
// other one is no longer named.
func TestNodeWithTwoListeners(t *testing.T) {
	t.Parallel()
	s, err := New(Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(context.Background())
	for range 5 {
		for _, port := range []int32{9092, 9093, 9094} {
			if _, _, ok := s.advertise(1, "kafka.example", port); !ok {
				t.Error("not mapped")
			}
		}
	}
	if addr, _ := s.nodes.addr(1); addr != "kafka.example:9094" || s.nodes.generation.Load() != 3 {
		t.Errorf("at %s after %d changes", addr, s.nodes.generation.Load())
	}
	if !s.nodes.upstream(policy.Endpoint{Host: "kafka.example", Port: 9092}) {
		t.Error("its other listener is taken for nobody's")
	}
	s.nodes.past[1].named.Store(new(time.Now().Add(-2 * settled)))
	s.advertise(1, "kafka.example", 9092)
	if addr, _ := s.nodes.addr(1); addr != "kafka.example:9092" {
		t.Errorf("at %s, where it was", addr)
	}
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
	cfg := Config{Upstream: []string{upstream}, Bootstrap: fmt.Sprint("127.0.0.1:", base), BrokerPortsBase: base, Nodes: map[int32]string{1: "a:1", 2: "b:1", 3: "c:1"}, Log: zerolog.New(log)}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Listeners()) != 3 || s.node(3) != nil || !strings.Contains(log.String(), "broker-3") {
		t.Errorf("%+v\n%s", s.Listeners(), log)
	}
	if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), "listen.bootstrap") {
		t.Errorf("a second one on the same port: %v", err)
	}
	s.calm = time.Millisecond
	serve(t, s)
	taken.Close()
	testkit.Eventually(t, "the port is bound", func() bool { return s.node(3) != nil })
}

// A broker without a valid port is left out of answers. It does not prevent a start.
func TestNodeBeyondLastPort(t *testing.T) {
	t.Parallel()
	cfg := Config{Bootstrap: "127.0.0.1:0", BrokerPortsBase: 60000, StateDir: t.TempDir(), Nodes: map[int32]string{5536: "static:1"}}
	for range 2 {
		s, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []int32{5536, 2147483647} {
			if _, _, ok := s.advertise(id, "far.example", 9092); ok {
				t.Errorf("node %d is mapped", id)
			}
		}
		s.Shutdown(context.Background())
	}
}

func TestPrecedence(t *testing.T) {
	t.Parallel()
	n := &nodes{static: map[int32]string{1: "static:1"}, pattern: "kafka-{id}.{id}:9092", learnt: map[int32]string{1: "learnt:1", 2: "learnt:2", 3: "learnt:3"}}
	for id, want := range map[int32]string{1: "static:1", 2: "kafka-2.2:9092", 7: "kafka-7.7:9092"} {
		if addr, ok := n.addr(id); !ok || addr != want {
			t.Errorf("node %d at %q, want %q", id, addr, want)
		}
	}
	n.pattern = ""
	if addr, ok := n.addr(3); !ok || addr != "learnt:3" {
		t.Errorf("%q %v", addr, ok)
	}
	if addr, ok := n.addr(7); ok {
		t.Errorf("node 7 at %q, of which nobody told", addr)
	}
}

// If an answer names a broker at a new address, new connections go there. The broker's port on the proxy stays the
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
			t.Fatal(err, m.Brokers)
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

// If the state directory disappears and cannot be created again, the proxy logs it and continues to rewrite answers.
func TestStateLost(t *testing.T) {
	t.Parallel()
	log := new(heard)
	dir := t.TempDir()
	s, err := New(Config{Bootstrap: "127.0.0.1:0", StateDir: filepath.Join(dir, "state"), Log: zerolog.New(log)})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(context.Background())
	os.RemoveAll(filepath.Join(dir, "state"))
	os.WriteFile(filepath.Join(dir, "state"), nil, 0o600)
	for range 3 {
		if _, port, ok := s.advertise(4, "kafka-4.example", 9092); !ok || port != s.node(4).told.Port {
			t.Error("the node is not mapped")
		}
	}
	s.Shutdown(context.Background())
	if n := strings.Count(log.String(), "cannot write the state file"); n != 1 {
		t.Errorf("%d lines: %s", n, log)
	}
}
