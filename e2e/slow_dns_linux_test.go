//go:build slowbrokers

package e2e

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/fakedns"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

type dnsFault string

const (
	silentFirstServer dnsFault = "silent first server"
	slowSearchList    dnsFault = "slow search list"
	failingServers    dnsFault = "failing servers"

	javaDNSCache = 31 * time.Second
)

// dnsRig is a slowRig whose broker has the names bootstrap.ZONE.test and broker.ZONE.test.
type dnsRig struct {
	*slowRig
	zone, port string
	tls        *tls.Config

	mu    sync.Mutex
	fault dnsFault
	moves int
}

// dnsZones has the dnsZone of each name.
var dnsZones sync.Map

type dnsZone interface {
	respond(name string, isFirstServer bool) fakedns.Response
}

func TestSlowDNS(t *testing.T) {
	startNameServers(t)
	for zone, fault := range map[string]dnsFault{"silent": silentFirstServer, "search": slowSearchList} {
		t.Run(zone, func(t *testing.T) {
			r := newDNSRig(t, zone, fault == silentFirstServer)
			r.setFault(fault)
			r.compareRecovery("connections are closed", r.relays[0].CloseConnections)
			r.compareRecovery("the broker moves", func() { r.moveBroker().Close() })
			r.compareRecovery("all processes are new", r.replaceProcesses)
			r.runCommands()
		})
	}

	t.Run("swapped", testSwappedAddresses)

	t.Run("expired", func(t *testing.T) {
		r := newDNSRig(t, "expired", false)
		r.setFault(failingServers)
		time.Sleep(5 * time.Minute)

		var oldAddress *slowrelay.Relay
		var before int
		r.compareRecovery("the broker moves", func() {
			oldAddress = r.moveBroker()
			before = oldAddress.Connections()
			r.setFault(silentFirstServer)
			oldAddress.CloseConnections()
		})
		t.Logf("%d connections to the old address, including the direct consumers' connections", oldAddress.Connections()-before)
		if log := r.sidecars[0].Logs(1000); strings.Contains(log, "DNS no longer has") {
			t.Errorf("want no connection of the proxy to the expired address, got\n%s", log)
		}
	})
}

// startNameServers replaces resolv.conf with a pod's: two servers and three search domains.
func startNameServers(t *testing.T) {
	if addresses, _ := net.InterfaceAddrs(); len(addresses) > 0 {
		t.Fatal("want network and mount namespaces of its own: run make slow-dns")
	}
	noError(t, exec.Command("ip", "link", "set", "lo", "up").Run())
	path := t.TempDir() + "/resolv.conf"
	const settings = "nameserver 127.0.0.53\nnameserver 127.0.0.54\nsearch a.test b.test c.test\noptions ndots:5\n"
	noError(t, os.WriteFile(path, []byte(settings), 0o644))
	noError(t, syscall.Mount(path, "/etc/resolv.conf", "", syscall.MS_BIND, ""))
	t.Cleanup(func() { syscall.Unmount("/etc/resolv.conf", 0) })

	for i, address := range []string{"127.0.0.53:53", "127.0.0.54:53"} {
		fakedns.Listen(t, address, func(name string) fakedns.Response {
			if r, ok := dnsZones.Load(strings.Split(name, ".")[1]); ok {
				return r.(dnsZone).respond(name, i == 0)
			}
			return fakedns.Response{}
		})
	}
}

func (r *dnsRig) respond(name string, isFirstServer bool) fakedns.Response {
	r.mu.Lock()
	defer r.mu.Unlock()
	resp := fakedns.Response{IsSilent: isFirstServer && r.fault == silentFirstServer, Fails: r.fault == failingServers}
	if r.fault == slowSearchList {
		resp.Delay = 1500 * time.Millisecond
	}
	// Otherwise the first search domain has the name, so that a silent server costs one timeout.
	if r.fault != slowSearchList || strings.HasSuffix(name, r.zone+".test.") {
		resp.IP = r.brokerIP()
	}
	return resp
}

func (r *dnsRig) brokerIP() string  { return fmt.Sprint("127.0.1.", r.moves) }
func (r *dnsRig) bootstrap() string { return "bootstrap." + r.zone + ".test:" + r.port }

func (r *dnsRig) setFault(fault dnsFault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fault = fault
}

// moveBroker gives the broker's relay the next IP address, and returns the previous relay.
func (r *dnsRig) moveBroker() (previous *slowrelay.Relay) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moves++
	relay, err := slowrelay.Listen(r.brokerIP()+":"+r.port, r.cluster.Nodes[0].RelayTarget(), r.tls)
	noError(r.T, err)
	r.Cleanup(relay.Close)
	previous = r.relays[0]
	r.relays[0] = relay
	return previous
}

func newDNSRig(t *testing.T, zone string, usesTLS bool) *dnsRig {
	t.Parallel()
	slowStarts.Lock()
	defer slowStarts.Unlock()
	shape := oneBroker
	shape.Properties = "group.share.heartbeat.interval.ms=5000\nadvertised.listeners=INTERNAL://127.0.0.1:{{.Internal}}," +
		"CLIENT://127.0.0.1:{{.Client}},RELAYED://broker." + zone + ".test:{{.Relayed}}"
	cluster, err := kafka.Boot(within(t, 10*time.Minute), shape)
	noError(t, err)
	t.Cleanup(func() { cluster.Close() })

	r := &dnsRig{slowRig: &slowRig{T: t, cluster: cluster, relays: make([]*slowrelay.Relay, 1)}, zone: zone}
	_, r.port, _ = net.SplitHostPort(cluster.Nodes[0].RelayTarget())
	upstream := "bootstrap: [" + r.bootstrap() + "]"
	if usesTLS {
		r.tls, r.security.CA, err = cluster.RelayTLS("bootstrap."+zone+".test", "broker."+zone+".test")
		noError(t, err)
		upstream += ", tls: {enabled: true, ca: " + r.security.CA + "}"
	}
	r.config = r.writeFile("upstream: {" + upstream + "}\npolicies: [{name: dlq, builtin: dlq}]\ndrain: {timeout: 3s}")
	r.moveBroker()
	dnsZones.Store(zone, r)

	for _, topic := range []string{"orders", "dlq.orders"} {
		_, err := cluster.CreateTopic(t.Context(), topic, 1)
		noError(t, err)
	}
	go r.produceOrders()
	r.replaceProcesses()
	r.awaitRecords(slices.Concat(r.direct, r.proxied), time.Now())
	return r
}

// replaceProcesses starts a proxy without state, and a direct and a proxied consumer of each library, in new groups.
func (r *dnsRig) replaceProcesses() {
	for _, consumer := range slices.Concat(r.direct, r.proxied) {
		noError(r.T, consumer.Kill())
	}
	startEachKind := func(path, bootstrap string, security client.Security) (consumers []*client.Client) {
		for _, kind := range client.Kinds {
			consumers = append(consumers, r.startConsumer(kind, fmt.Sprint(path, kind, len(r.sidecars)), bootstrap, security))
		}
		return consumers
	}

	r.direct = startEachKind("direct-", r.bootstrap(), r.security)
	sidecar := proxy(r.T, r.cluster, gateway.Options{
		Upstream: r.bootstrap(), Program: *slowProgram, Args: []string{"-c", r.config, "--audit", "kafka:audit"},
	})
	r.sidecars = append(r.sidecars, sidecar)
	r.proxied = startEachKind("proxied-", sidecar.Bootstrap(), client.Security{})
}

func (r *dnsRig) compareRecovery(event string, disturb func()) {
	time.Sleep(javaDNSCache)
	faultAt := time.Now()
	disturb()
	for i, kind := range client.Kinds {
		proxied := r.awaitRecords(r.proxied[i:i+1], faultAt)
		// The dial timeout of franz-go includes the lookup, so its direct consumer may never recover.
		deadline := faultAt.Add(max(time.Minute, proxied))
		for !hasRecordAfter(r.direct[i], faultAt) && time.Now().Before(deadline) {
			time.Sleep(time.Second)
		}
		if !hasRecordAfter(r.direct[i], faultAt) {
			r.Logf("%s, %s, %s: direct not within a minute, proxied %v", r.zone, event, kind, proxied)
			continue
		}

		direct := r.awaitRecords(r.direct[i:i+1], faultAt)
		r.Logf("%s, %s, %s: direct %v, proxied %v", r.zone, event, kind, direct, proxied)
		if proxied > 2*direct {
			r.Errorf("got records after %v behind the proxy, want at most twice %v", proxied, direct)
		}
	}
	r.awaitWrites(faultAt.Add(3 * time.Second))

	sidecar := r.sidecars[len(r.sidecars)-1]
	testkit.Eventually(r.T, "the log to name DNS", func() bool { return strings.Contains(sidecar.Logs(1000), "DNS is slow") })
	if log := sidecar.Logs(1000); strings.Contains(log, "a broker is silent") {
		r.Errorf("want no blame for the broker, got\n%s", log)
	}
}

func (r *dnsRig) runCommands() {
	shell := newShell(r.T, dir(r.T))
	shell("ackproxy validate --online -c "+r.config, "DNS took")
	shell("ackproxy status --from kafka:audit -c "+r.config, "running")
	shell("ackproxy dlq redrive --topic dlq.orders --limit 1 --ignore-groups -c "+r.config, "Replayed 1 ")
}
