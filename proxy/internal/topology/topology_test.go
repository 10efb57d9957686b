package topology

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// opened is a topology that does not serve.
type opened struct {
	*Topology
	cancel context.CancelFunc
}

func openTopology(cfg Config) (opened, error) {
	cfg.WaitGroup = new(sync.WaitGroup)
	cfg.SuppressLog = func(string, string) bool { return false }
	cfg.OnReroute = func() {}
	ctx, cancel := context.WithCancel(context.Background())
	t, err := New(ctx, cfg)
	return opened{t, cancel}, err
}

func (o opened) stop() {
	o.cancel()
	o.CloseListeners()
	o.cfg.WaitGroup.Wait()
}

// logBuffer may be written by several goroutines.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// If upstream.bootstrap has two listeners of a broker, answers name the broker at two addresses in turn. The proxy then
// stays with the latest new address. If the broker has really moved back, the proxy uses the earlier address once the
// other one is no longer named.
func TestNodeWithTwoListeners(t *testing.T) {
	t.Parallel()
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	for range 5 {
		for _, port := range []int32{9092, 9093, 9094} {
			if _, _, ok := s.learnAndMapAddress(1, "kafka.example", port); !ok {
				t.Errorf("node 1 at port %d is not mapped", port)
			}
		}
	}

	if addr, _ := s.nodes.dialAddr(1); addr != "kafka.example:9094" || s.nodes.generation.Load() != 3 {
		t.Errorf("got address %s after %d changes, want kafka.example:9094 after 3", addr, s.nodes.generation.Load())
	}
	if !s.nodes.isBrokerAddress(policy.Endpoint{Host: "kafka.example", Port: 9092}) {
		t.Error("the node's other listener does not count as a broker's address")
	}

	s.nodes.history[1].lastNamedAt.Store(new(time.Now().Add(-2 * addressSettleTime)))
	s.learnAndMapAddress(1, "kafka.example", 9092)
	if addr, _ := s.nodes.dialAddr(1); addr != "kafka.example:9092" {
		t.Errorf("address: got %s, want kafka.example:9092", addr)
	}
}

// A broker without a valid port is left out of responses. It does not prevent a start.
func TestNodeBeyondLastPort(t *testing.T) {
	t.Parallel()
	cfg := Config{
		Bootstrap:       "127.0.0.1:0",
		BrokerPortsBase: 60000,
		StateDir:        t.TempDir(),
		Nodes:           map[int32]string{5536: "static:1"},
	}

	for range 2 {
		s, err := openTopology(cfg)
		if err != nil {
			t.Fatal(err)
		}
		for _, id := range []int32{5536, 2147483647} {
			if _, _, ok := s.learnAndMapAddress(id, "far.example", 9092); ok {
				t.Errorf("node %d is mapped", id)
			}
		}
		s.stop()
	}
}

func TestPrecedence(t *testing.T) {
	t.Parallel()
	n := &nodeTable{
		static:  map[int32]string{1: "static:1"},
		pattern: "kafka-{id}.{id}:9092",
		learnt:  map[int32]string{1: "learnt:1", 2: "learnt:2", 3: "learnt:3"},
	}

	for id, want := range map[int32]string{1: "static:1", 2: "kafka-2.2:9092", 7: "kafka-7.7:9092"} {
		if addr, ok := n.dialAddr(id); !ok || addr != want {
			t.Errorf("node %d at %q, want %q", id, addr, want)
		}
	}

	n.pattern = ""
	if addr, ok := n.dialAddr(3); !ok || addr != "learnt:3" {
		t.Errorf("node 3: got %q, %v, want learnt:3", addr, ok)
	}
	if addr, ok := n.dialAddr(7); ok {
		t.Errorf("unknown node 7: got %q, want no address", addr)
	}
}

// The proxy never learns one of its own addresses as a broker's address, even if the listener does not exist yet. The
// static configuration can override such an address.
func TestOwnAddress(t *testing.T) {
	t.Parallel()
	base := testkit.Ports(t, 4)
	s, err := openTopology(Config{
		Bootstrap:       fmt.Sprint("127.0.0.1:", base),
		Advertise:       "proxy.test",
		BrokerPortsBase: base,
		Nodes:           map[int32]string{3: "kafka-3:9092"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	for _, own := range []struct {
		id   int32
		host string
		port int
	}{
		{1, "proxy.test", base},
		{1, "localhost", base},
		{1, "127.0.0.1", base + 3},
		{1, "proxy.test", base + 1},
		{2, "127.0.0.1", base + 2},
		{2, "::1", base + 2},
	} {
		if host, port, ok := s.learnAndMapAddress(own.id, own.host, int32(own.port)); ok || host != "" || port != -1 {
			t.Errorf("%+v became %s:%d, want no mapping", own, host, port)
		}
	}

	if len(s.nodes.learnt) != 0 {
		t.Errorf("learnt addresses: got %v, want none", s.nodes.learnt)
	}
	if _, port, ok := s.learnAndMapAddress(3, "proxy.test", int32(base+3)); !ok || int(port) != base+3 {
		t.Errorf("port of a configured node: got %d, want %d", port, base+3)
	}
	if _, _, ok := s.learnAndMapAddress(2, "127.0.0.2", int32(base)); !ok {
		t.Error("another address of this machine was taken for ours")
	}
}

// If the proxy listens on all addresses of the machine, each of them counts as its own.
func TestOwnAddressUnspecified(t *testing.T) {
	t.Parallel()
	s, err := openTopology(Config{Bootstrap: "0.0.0.0:0", Advertise: "proxy.test"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	port := s.Route(BootstrapNode).Advertised.Port
	all, err := net.InterfaceAddrs()
	if err != nil || len(all) == 0 {
		t.Fatal(err)
	}

	hosts := []string{"127.0.0.9"}
	for _, a := range all {
		hosts = append(hosts, a.(*net.IPNet).IP.String())
	}

	for _, host := range hosts {
		if !s.isProxyAddress(1, host, port) || s.isProxyAddress(1, host, port-1) {
			t.Errorf("%s is not taken for ours", host)
		}
		if err := s.refuseSelfDial("tcp", net.JoinHostPort(host, fmt.Sprint(port)), nil); err == nil {
			t.Errorf("%s is dialled", host)
		}
	}

	if s.isProxyAddress(1, "192.0.2.1", port) || s.isProxyAddress(1, "broker.example", port) ||
		s.refuseSelfDial("tcp", fmt.Sprint("192.0.2.1:", port), nil) != nil {
		t.Error("another machine is taken for ours")
	}
}

// A host name that does not give a valid address is not stored, because the state file must stay readable.
func TestOddHosts(t *testing.T) {
	t.Parallel()
	cfg := Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir()}
	for _, host := range []string{"a]b", "[", "a b", "::1", "\xff", strings.Repeat("h", 3000)} {
		s, err := openTopology(cfg)
		if err != nil {
			t.Fatalf("before %q: %v", host, err)
		}
		s.learnAndMapAddress(9, host, 9092)
		s.stop()
	}
}

// A response that is still on its way from the old cluster cannot bring its brokers back.
func TestLateAnswerOfTheOldCluster(t *testing.T) {
	t.Parallel()
	n := &nodeTable{bootstrap: []string{"b:1"}, cluster: "old", learnt: map[int32]string{1: "old:1"}}
	before := time.Now().Add(-time.Second)
	n.reconcileCluster("new", map[int32]string{1: "new:1"}, "b:1", time.Now())
	if n.reconcileCluster("old", map[int32]string{1: "old:1"}, "b:1", before) != oldCluster ||
		n.learnAddress(1, "old:1") || !n.learnAddress(1, "new:1") {
		t.Errorf("got cluster %q with %v, want only the new cluster learnt", n.cluster, n.learnt)
	}
}

func TestPatternsOfHostNames(t *testing.T) {
	t.Parallel()
	for pattern, want := range map[string]bool{
		"kafka-{id}.kafka:9092": true,
		"kafka:909{id}":         false,
		"192.0.2.1{id}:9092":    false,
		"[2001:db8::{id}]:9092": false,
	} {
		if isIDOnlyInDNSName(pattern) != want {
			t.Errorf("%s: got %v, want %v", pattern, !want, want)
		}
	}
}

func TestOwnAddressBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	names := SNI{BrokerHost: func(id int32) string { return fmt.Sprintf("broker-%d.kafka.test", id) }, Port: 443}
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", SNI: &names})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	if s.isProxyAddress(1, "127.0.0.1", 443) || !s.isProxyAddress(1, "broker-1.kafka.test", 443) {
		t.Error("only our name makes the load balancer's port our own")
	}
}

// The time since a broker was last reached does not depend on changes of the system clock.
func TestReachedIgnoresSystemClock(t *testing.T) {
	t.Parallel()
	s := new(Topology)
	s.MarkReached()
	if at := s.reachedAt.Load(); !strings.Contains(at.String(), " m=") {
		t.Errorf("time of the last response: got %v, want a monotonic reading", at)
	}
}

func TestNoNodeIsReachedThatIsNotThere(t *testing.T) {
	t.Parallel()
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", Nodes: map[int32]string{1: testkit.UnusedAddress(t)}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	if s.probeFallbackBrokers() {
		t.Error("a node that does not exist counts as reached")
	}
}

// A client that lists all topics of a large cluster does not push out the names in use.
func TestTopicNamesInUseStay(t *testing.T) {
	t.Parallel()
	inUse := codec.UUID{1}
	names := newTopicNames()
	names.Add(inUse, "orders")
	names.Get(inUse)
	for i := range 2 * maxTopicNames {
		names.Add(codec.UUID{2, byte(i), byte(i >> 8)}, "other")
	}
	if name, _ := names.Get(inUse); name != "orders" || names.all.Len() != maxTopicNames {
		t.Errorf("got name %q and %d names, want orders and a full cache", name, names.all.Len())
	}
}

func TestMade(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		pattern, addr string
		want          bool
	}{
		{"kafka-{id}:9092", "kafka-12:9092", true}, {"kafka-{id}:9092", "kafka-x:9092", false},
		{"kafka-{id}:9092", "kafka-:9092", false},
		{"kafka-{id}:9092", "kafka-1:9093", false}, {"k{id}.z{id}:1", "k7.z7:1", true},
		{"k{id}.z{id}:1", "k7.z8:1", false}, {"k{id}0:1", "k70:1", true},
	} {
		if got := matchesHostPattern(c.pattern, c.addr); got != c.want {
			t.Errorf("pattern %s matches %s: got %v, want %v", c.pattern, c.addr, got, c.want)
		}
	}
}

func TestBrokerThatIsNotListed(t *testing.T) {
	t.Parallel()
	n, _ := loadNodes(&Config{})
	n.cluster = "ours"
	n.learnAddress(2, "two:1")

	now := time.Now()
	for i, step := range []struct {
		listed          int32
		after           time.Duration
		standsIn, known bool
	}{
		{1, 0, false, true},
		{2, time.Hour, true, true},
		{1, time.Hour, false, true},
		{1, time.Minute, false, true},
		{1, absentBrokerRetention, false, false},
	} {
		now = now.Add(step.after)
		n.recordListedBrokers(map[int32]string{step.listed: "any:1"}, now)
		if _, known := n.dialAddr(2); known != step.known || (len(n.bootstrapFallbacks()) > 0) != step.standsIn {
			t.Errorf("step %d: got known = %v and fallbacks %v, want %v and any = %v",
				i, known, n.bootstrapFallbacks(), step.known, step.standsIn)
		}
	}
}
