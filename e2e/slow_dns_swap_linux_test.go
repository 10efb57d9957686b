//go:build slowbrokers

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/fakedns"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

// containerRig has two brokers on one port, as in Docker. The name of a stopped container gets SERVFAIL.
type containerRig struct {
	*slowRig
	ips sync.Map // of the running containers, by the first label of their names
}

func (r *containerRig) respond(name string, _ bool) fakedns.Response {
	ip, isRunning := r.ips.Load(strings.Split(name, ".")[0])
	if !isRunning {
		return fakedns.Response{Fails: true}
	}
	return fakedns.Response{IP: ip.(string)}
}

func (r *containerRig) containerName(broker int) string {
	return fmt.Sprint("broker", r.cluster.Nodes[broker].ID)
}

func (r *containerRig) startContainer(broker int, ip string) {
	relay, err := slowrelay.Listen(ip+":9092", r.cluster.Nodes[broker].RelayTarget(), nil)
	noError(r.T, err)
	r.Cleanup(relay.Close)
	r.relays[broker] = relay
	r.ips.Store(r.containerName(broker), ip)
}

func (r *containerRig) stopContainer(broker int) {
	r.ips.Delete(r.containerName(broker))
	r.relays[broker].Close()
}

// awaitBothBrokers returns how long after a time a consumer had records from the partitions of both brokers.
func (r *containerRig) awaitBothBrokers(consumer *client.Client, since time.Time) (took time.Duration) {
	for partition := range int32(len(r.relays)) {
		what := fmt.Sprint(consumer.ID, " to get a record from partition ", partition)
		testkit.Within(r.T, 2*time.Minute, what, func() bool {
			events := consumer.Events()
			first := slices.IndexFunc(events, func(e client.Event) bool {
				return e.Event == "ack" && e.Partition == partition && e.At.After(since)
			})
			if first >= 0 {
				took = max(took, events[first].At.Sub(since))
			}
			return first >= 0
		})
	}
	return took.Round(time.Second)
}

// testSwappedAddresses stops both containers, and starts them in the other order, so that each gets the other's address.
func testSwappedAddresses(t *testing.T) {
	t.Parallel()
	const first, second = "127.0.2.1", "127.0.2.2"
	r := newContainerRig(t, first, second)

	r.stopContainer(0)
	r.stopContainer(1)
	time.Sleep(3 * time.Second)
	r.startContainer(1, first)
	time.Sleep(15 * time.Second)
	r.startContainer(0, second)
	startedAt := time.Now()

	for i, kind := range client.Kinds {
		if hasLostResponse(t, r.proxied[i]) || hasLostResponse(t, r.direct[i]) {
			t.Logf("swapped, %s: not measured, because the client has lost a response while it bootstrapped again", kind)
			continue
		}
		proxied := r.awaitBothBrokers(r.proxied[i], startedAt)
		direct := r.awaitBothBrokers(r.direct[i], startedAt)
		t.Logf("swapped, %s: direct %v, proxied %v", kind, direct, proxied)
	}
	r.awaitWrites(startedAt)
}

// hasLostResponse recognises a race in Java 4.4.0, with or without a proxy. When it reaches the wrong broker, it closes all
// connections. If it has just read a response from one of them, it throws, and never fetches from that broker again.
func hasLostResponse(t *testing.T, consumer *client.Client) bool {
	log, err := os.ReadFile(consumer.Log)
	noError(t, err)
	return bytes.Contains(log, []byte("IllegalStateException: There are no in-flight requests for node"))
}

func newContainerRig(t *testing.T, ips ...string) *containerRig {
	slowStarts.Lock()
	defer slowStarts.Unlock()
	shape := oneBroker
	shape.Nodes = len(ips)
	shape.Properties = "group.share.heartbeat.interval.ms=5000\nadvertised.listeners=INTERNAL://127.0.0.1:{{.Internal}}," +
		"CLIENT://127.0.0.1:{{.Client}},RELAYED://broker{{.ID}}.swapped.test:9092"
	cluster, err := kafka.Boot(within(t, 10*time.Minute), shape)
	noError(t, err)
	t.Cleanup(func() { cluster.Close() })

	r := &containerRig{slowRig: &slowRig{T: t, cluster: cluster, relays: make([]*slowrelay.Relay, len(ips))}}
	var addresses []string
	for broker, ip := range ips {
		r.startContainer(broker, ip)
		addresses = append(addresses, r.containerName(broker)+".swapped.test:9092")
	}
	dnsZones.Store("swapped", r)

	for _, topic := range []string{"orders", "dlq.orders"} {
		_, err := cluster.CreateTopic(t.Context(), topic, int32(len(ips)))
		noError(t, err)
	}
	go r.produceOrders()

	bootstrap := strings.Join(addresses, ",")
	config := r.writeFile("policies: [{name: dlq, builtin: dlq}]\ndrain: {timeout: 3s}")
	sidecar := proxy(t, cluster, gateway.Options{
		Upstream: bootstrap, Program: *slowProgram, Args: []string{"-c", config, "--audit", "kafka:audit"},
	})
	for _, kind := range client.Kinds {
		r.direct = append(r.direct, r.startConsumer(kind, fmt.Sprint("direct-", kind), bootstrap, client.Security{}))
		r.proxied = append(r.proxied, r.startConsumer(kind, fmt.Sprint("proxied-", kind), sidecar.Bootstrap(), client.Security{}))
	}
	for _, consumer := range slices.Concat(r.direct, r.proxied) {
		r.awaitBothBrokers(consumer, time.Now())
	}
	return r
}
