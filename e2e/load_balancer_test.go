package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/ledger"
	"github.com/ackproxy/ackproxy/internal/certs/certgen"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// balancerHost is where HAProxy listens and connects from. No client has this address.
const balancerHost = "127.0.0.9"

// balanced is two replicas in the mode sni behind HAProxy.
type balanced struct {
	dir      string
	port     int
	replicas []*gateway.Gateway
	lines    []*event.Event // of the processes that have ended
}

func (b *balanced) path(name string) string { return filepath.Join(b.dir, name) }

func (b *balanced) write(t *testing.T, name, text string) string {
	if err := os.WriteFile(b.path(name), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return b.path(name)
}

func startBalanced(t *testing.T, c *kafka.Cluster) *balanced {
	b, ca := &balanced{dir: dir(t), port: testkit.Ports(t, 1)}, certgen.NewCA("test")
	if err := ca.Server([]string{"*.kafka.test"}).Write(b.dir); err != nil {
		t.Fatal(err)
	}
	b.write(t, "ca.crt", string(ca.Cert))
	b.write(t, "hosts", balancerHost+" bootstrap.kafka.test broker-1.kafka.test broker-2.kafka.test broker-3.kafka.test\n")
	file := b.write(t, "ackproxy.yaml", fmt.Sprintf(`
listen:
  mode: sni
  sni: {domain: kafka.test, port: %d}
  tls: {cert: %q, key: %q}
  proxy_protocol: {trusted_networks: [%s]}
drain: {delay: 2s}
`, b.port, b.path("tls.crt"), b.path("tls.key"), balancerHost))
	for range 2 {
		b.replicas = append(b.replicas, proxy(t, c, gateway.Options{Args: []string{"-c", file}}))
	}
	b.startHAProxy(t)
	return b
}

// startHAProxy runs the configuration of the manual. It adds a log of the clients, and TCP checks of all kinds.
func (b *balanced) startHAProxy(t *testing.T) {
	page, err := os.ReadFile("../docs/gateway.md")
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile("(?s)```haproxy\n(.*?)```").FindStringSubmatch(string(page))[1]
	text = strings.Replace(text, ":443", fmt.Sprintf("%s:%d", balancerHost, b.port), 1)
	for i, g := range b.replicas {
		text = strings.Replace(text, fmt.Sprintf("10.0.1.%d:19092 port 9464", i+1), fmt.Sprintf("%s port %d", g.Bootstrap(), netip.MustParseAddrPort(g.Admin).Port()), 1)
	}
	text = "global\n  maxconn 500\ndefaults\n  source " + balancerHost + "\n" + text + "  log stdout format raw daemon\n  option logasap\n  log-format client=%ci:%cp;\n" +
		"backend checks\n  timeout connect 5s\n  timeout server 5s\n"
	for i, check := range []string{"", "send-proxy", "send-proxy-v2", "send-proxy-v2 check-ssl verify none"} {
		text += fmt.Sprintf("  server c%d %s check inter 500ms %s\n", i, b.replicas[0].Bootstrap(), check)
	}
	log, err := os.Create(b.path("haproxy.log"))
	if err != nil {
		t.Fatal(err)
	}
	program, _ := exec.LookPath("haproxy")
	p, err := kafka.Start(cmp.Or(program, "/usr/sbin/haproxy"), []string{"-db", "-f", b.write(t, "haproxy.cfg", text)}, kafka.ProcessOptions{Output: log})
	if err != nil {
		t.Fatalf("%v (Debian: apt-get install haproxy)", err)
	}
	t.Cleanup(func() {
		p.Kill()
		if log.Close(); t.Failed() {
			t.Log(kafka.Tail(log.Name(), 10))
		}
	})
}

func (b *balanced) haproxyLog() string { return kafka.Tail(b.path("haproxy.log"), 1<<20) }

func (b *balanced) startLoad(t *testing.T, c *kafka.Cluster) (l load) {
	l.topic, l.id = topic(t, c)
	spec := client.Spec{Bootstrap: fmt.Sprint("bootstrap.kafka.test:", b.port), Topic: l.topic, Hosts: b.path("hosts"), Security: client.Security{CA: b.path("ca.crt")},
		Mode: client.Explicit, Work: time.Millisecond}
	for _, kind := range client.Kinds {
		spec.Kind, spec.ID, spec.Group = kind, string(kind), group(t, c, string(kind), map[string]string{"share.delivery.count.limit": "10"})
		l.members = append(l.members, start(t, spec))
	}
	spec.Kind, spec.ID, spec.Mode, spec.Interval = client.Kgo, "producer", client.Produce, 100*time.Millisecond
	l.producer = start(t, spec)
	return l
}

// replace stops a replica, and starts one that knows nothing of the cluster. It calls meanwhile until the old one ends.
func (b *balanced) replace(t *testing.T, i int, meanwhile func()) {
	g, stopped := b.replicas[i], make(chan error, 1)
	go func() { stopped <- g.Stop() }()
	testkit.Within(t, 2*time.Minute, "the replica to stop", func() bool { meanwhile(); return len(stopped) > 0 })
	lines, err := ledger.ReadAudit(g.Audit)
	b.lines = append(b.lines, lines...)
	up := func() bool {
		log, server := b.haproxyLog(), fmt.Sprintf("kafka/%c is ", 'a'+i)
		return strings.LastIndex(log, server+"UP") >= strings.LastIndex(log, server+"DOWN")
	}
	testkit.Within(t, time.Minute, "HAProxy to miss the replica", func() bool { return !up() })
	if err := errors.Join(<-stopped, err, os.Remove(g.Audit), os.RemoveAll(filepath.Join(g.Dir, "state")), g.Restart(t.Context())); err != nil {
		t.Fatal(err)
	}
	testkit.Within(t, time.Minute, "HAProxy to use the replica", up)
}

// TestLoadBalancer replaces both replicas twice under load. Leaders move only the second time, because Kafka itself
// redelivers records when they do.
func TestLoadBalancer(t *testing.T) {
	testenv.BeforeRelease(t, "HAProxy, and two rolling restarts") // TestRestart drains under load
	c := sharedCluster(t, threeBrokers)
	b := startBalanced(t, c)
	l := b.startLoad(t, c)
	everyone, pids := append([]*client.Client{l.producer}, l.members...), []int{}
	for _, m := range everyone {
		pids = append(pids, m.PID())
	}
	watch := client.WatchSockets(pids...)
	defer watch.Stop()
	l.more(t, 50)
	for i := range b.replicas {
		b.replace(t, i, func() {})
		l.more(t, 30)
	}
	wantNoRedelivery(t, c, l)
	moves := 0
	for i := range b.replicas {
		b.replace(t, i, func() { l.move(t, c, int32(moves%partitions)); moves++ })
		l.more(t, 30)
	}
	records := l.finish(t, c)
	peers, _, err := watch.Stop()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("4 restarts, %d leader moves, %d records", moves, records)
	for _, m := range everyone {
		b.wantOnlyTheBalancer(t, m, peers[m.PID()])
	}
	b.checkAudit(t, l, records)
}

// wantNoRedelivery waits until all present records are settled, and looks at what that took.
func wantNoRedelivery(t *testing.T, c *kafka.Cluster, l load) {
	ends, err := c.Admin().ListEndOffsets(t.Context(), l.topic)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range l.members {
		testkit.Within(t, 2*time.Minute, m.ID+" to catch up", func() bool {
			starts, _, err := c.ShareOffsets(t.Context(), m.Group, l.topic, partitions)
			for p, start := range starts {
				if start < ends[l.topic][int32(p)].Offset {
					return false
				}
			}
			return err == nil
		})
		for _, e := range m.Events() {
			if e.DeliveryCount > 1 || e.Event == "result" && e.Error != nil {
				t.Errorf("%s: a redelivery or a failed acknowledgement: %+v", m.ID, e)
				break
			}
		}
		t.Logf("%s: %d records settled at the end of the first rolling restart", m.ID, m.Settled())
	}
}

func (b *balanced) wantOnlyTheBalancer(t *testing.T, c *client.Client, peers map[netip.AddrPort]bool) {
	if len(peers) != 1 || !peers[netip.AddrPortFrom(netip.MustParseAddr(balancerHost), uint16(b.port))] {
		t.Errorf("%s had sockets to %v", c.ID, peers)
	}
	var known []string
	for _, e := range c.Events() {
		known = append(known, e.Nodes...)
	}
	slices.Sort(known)
	known = slices.DeleteFunc(slices.Compact(known), func(n string) bool { return n == c.Bootstrap })
	if fmt.Sprint(known) != fmt.Sprintf("[broker-1.kafka.test:%d broker-2.kafka.test:%[1]d broker-3.kafka.test:%[1]d]", b.port) {
		t.Errorf("%s knows %v", c.ID, known)
	}
}

func (b *balanced) checkAudit(t *testing.T, l load, records int) {
	for _, g := range b.replicas {
		b.lines = append(b.lines, audited(t, g)...)
		if strings.Contains(g.Logs(1<<20), "client refused") {
			t.Error("a client or a health check was refused")
		}
	}
	acks := slices.DeleteFunc(b.lines, func(e *event.Event) bool { return e.Type != "share.ack" })
	slices.SortStableFunc(acks, func(a, b *event.Event) int { return a.Time.Request.Compare(b.Time.Request) })
	clients := b.haproxyLog()
	for _, e := range acks {
		if e.Actor.AddressSource != "proxy_protocol" || !strings.Contains(clients, "client="+e.Actor.Address+";") {
			t.Fatalf("HAProxy has not seen this client: %+v", e.Actor)
		}
	}
	for _, m := range l.members {
		claims := ledger.Claims(m.ID, m.Events())
		if _, open := ledger.Unsure(claims, compare(t, acks, l.id, false, m)); len(claims) != records || len(open) > 0 {
			t.Errorf("%s acknowledged %d of %d records; settled without a line in the audit: %v", m.ID, len(claims), records, open)
		}
	}
}
