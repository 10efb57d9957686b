//go:build slowbrokers

package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/slowrelay"
)

var slowProgram = flag.String("program", "", "the ackproxy binary for TestSlowBrokers; the default is built from the checkout")

// slowStarts lets one case at a time start its JVMs. Afterwards, the cases mostly wait.
var slowStarts sync.Mutex

// slowRig is a cluster of its own behind relays that terminate TLS, with a topic that gets two records per second.
type slowRig struct {
	*testing.T
	cluster  *kafka.Cluster
	relays   []*slowrelay.Relay // the first one gets the faults
	security client.Security
	config   string

	sidecars        []*gateway.Gateway
	proxied, direct []*client.Client
}

func newSlowRig(t *testing.T, shape kafka.Options) *slowRig {
	t.Parallel()
	slowStarts.Lock()
	defer slowStarts.Unlock()
	shape.Properties = "group.share.heartbeat.interval.ms=5000\nsuper.users=User:ANONYMOUS;User:app"
	cluster, err := kafka.Boot(within(t, 10*time.Minute), shape)
	noError(t, err)
	t.Cleanup(func() { cluster.Close() })

	tlsConfig, caFile, err := cluster.RelayTLS()
	noError(t, err)
	r := &slowRig{T: t, cluster: cluster, security: client.Security{CA: caFile}}
	for _, node := range cluster.Nodes {
		relay, err := slowrelay.Listen(node.Relayed(), node.RelayTarget(), tlsConfig)
		noError(t, err)
		t.Cleanup(relay.Close)
		r.relays = append(r.relays, relay)
	}

	config := fmt.Sprintf("upstream: {bootstrap: [%s], tls: {enabled: true, ca: %s}}\n", cluster.RelayedBootstrap(), caFile)
	config += "policies: [{name: dlq, builtin: dlq, config: {create: {}}}]\ndrain: {timeout: 3s}\n"
	if shape.Users != "" {
		r.security = client.Security{CA: caFile, Mechanism: "SCRAM-SHA-256", User: "app", Password: kafka.Password("app")}
		config += fmt.Sprintf("kafka_client: {sasl: {mechanism: SCRAM-SHA-256, username: app, password_file: %s}}\n",
			r.writeFile(r.security.Password))
	}
	r.config = r.writeFile(config)

	for _, topic := range []string{"orders", "dlq.orders"} {
		_, err := cluster.CreateTopic(t.Context(), topic, int32(shape.Nodes))
		noError(t, err)
	}
	go r.produceOrders()
	return r
}

func (r *slowRig) writeFile(text string) string {
	path := filepath.Join(r.TempDir(), "file")
	noError(r.T, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (r *slowRig) produceOrders() {
	for i := 0; kafka.Sleep(r.Context(), 500*time.Millisecond) == nil; i++ {
		record := &kgo.Record{Topic: "orders", Partition: int32(i % len(r.relays)), Value: []byte("order")}
		r.cluster.Client().Produce(r.Context(), record, nil)
	}
}

func (r *slowRig) startSidecar() *gateway.Gateway {
	sidecar := proxy(r.T, r.cluster, gateway.Options{
		Upstream: r.cluster.RelayedBootstrap(), Program: *slowProgram, Args: []string{"-c", r.config, "--audit", "kafka:audit"},
	})
	r.sidecars = append(r.sidecars, sidecar)
	return sidecar
}

// startConsumer starts a consumer that rejects a fifth of its records. It has a group of its own, so it gets records
// as soon as it can fetch.
func (r *slowRig) startConsumer(kind client.Kind, name, bootstrap string, security client.Security) *client.Client {
	settings := map[string]string{"share.auto.offset.reset": "latest", "share.record.lock.duration.ms": "60000"}
	return start(r.T, client.Spec{
		Kind: kind, Bootstrap: bootstrap, Topic: "orders", Group: group(r.T, r.cluster, name, settings), ID: name,
		Mode: client.Explicit, Defaults: true, PollErrors: true, Work: time.Millisecond, Failures: 20, Security: security,
	})
}

// startConsumers returns when all new consumers, and the producers of their sidecars, are at work.
func (r *slowRig) startConsumers(direct, proxied int) {
	slowStarts.Lock()
	defer slowStarts.Unlock()
	plaintext := r.security
	plaintext.CA = ""
	for i := range proxied {
		r.proxied = append(r.proxied, r.startConsumer(client.Java, fmt.Sprint("proxied-", i), r.startSidecar().Bootstrap(), plaintext))
	}
	for i := range direct {
		r.direct = append(r.direct, r.startConsumer(client.Java, fmt.Sprint("direct-", i), r.cluster.RelayedBootstrap(), r.security))
	}
	for _, consumer := range slices.Concat(r.direct, r.proxied) {
		testkit.Within(r.T, 5*time.Minute, consumer.ID+" to settle records", func() bool { return consumer.Settled() >= 20 })
	}
}

// awaitRecords returns how long after a fault the last consumer got a record again.
func (r *slowRig) awaitRecords(consumers []*client.Client, faultAt time.Time) (recovery time.Duration) {
	for _, consumer := range consumers {
		testkit.Within(r.T, 3*time.Minute, consumer.ID+" to get records again", func() bool {
			return hasRecordAfter(consumer, faultAt)
		})
		recovery = max(recovery, firstRecordAfter(consumer, faultAt).Sub(faultAt))
	}
	return recovery.Round(time.Second)
}

func hasRecordAfter(consumer *client.Client, faultAt time.Time) bool {
	return !firstRecordAfter(consumer, faultAt).IsZero()
}

// firstRecordAfter leaves out the records that the consumer may have fetched before the fault.
func firstRecordAfter(consumer *client.Client, faultAt time.Time) time.Time {
	for _, e := range consumer.Events() {
		if e.Event == "ack" && e.At.After(faultAt.Add(3*time.Second)) {
			return e.At
		}
	}
	return time.Time{}
}

// awaitWrites waits until each Reject so far has a complete dead letter, and the audit topic has an event of each consumer
// from after a time.
func (r *slowRig) awaitWrites(after time.Time) {
	missing := map[string]bool{}
	for _, consumer := range r.proxied {
		missing["an audit event of "+consumer.Group] = true
		for _, e := range consumer.Events() {
			if e.Event == "ack" && e.Type == "reject" && e.At.After(after) {
				missing[fmt.Sprintf("%s/%d/%d", consumer.Group, e.Partition, e.Offset)] = true
			}
		}
	}

	startedAt := time.Now()
	total := len(missing)
	for len(missing) > 0 {
		if time.Since(startedAt) > 5*time.Minute {
			r.Fatalf("want all audit events and dead letters, but these are missing: %v", missing)
		}
		time.Sleep(3 * time.Second)
		for _, record := range r.readTopic("dlq.orders") {
			if string(record.Value) != "order" {
				r.Fatalf("a dead letter has the value %q, want the record's", record.Value)
			}
			var origin []string
			for _, name := range []string{"group", "partition", "offset"} {
				value, _ := deadletter.Header(record, "__dlq.errors."+name)
				origin = append(origin, value)
			}
			delete(missing, strings.Join(origin, "/"))
		}
		for _, record := range r.readTopic("audit") {
			if group, ok := acknowledgedAfter(record.Value, after); ok {
				delete(missing, "an audit event of "+group)
			}
		}
	}
	r.Logf("new audit events and %d dead letters have arrived after another %v",
		total-len(r.proxied), time.Since(startedAt).Round(time.Second))
}

func acknowledgedAfter(line []byte, after time.Time) (group string, ok bool) {
	var event struct {
		Type   string
		Time   struct{ Request time.Time }
		Target struct{ Group string }
	}
	err := json.Unmarshal(line, &event)
	return event.Target.Group, err == nil && event.Type == "share.ack" && event.Time.Request.After(after)
}

func (r *slowRig) readTopic(topic string) []*kgo.Record {
	records, err := deadletter.Read(r.Context(), r.cluster.Client().OptValue(kgo.SeedBrokers).([]string)[0], topic)
	noError(r.T, err)
	return records
}

func (r *slowRig) wantReadyFor(period time.Duration) {
	for startedAt := time.Now(); time.Since(startedAt) < period; time.Sleep(time.Second) {
		resp, err := http.Get("http://" + r.sidecars[0].Admin + "/readyz")
		noError(r.T, err)
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			r.Fatalf("/readyz has status %d after %v, want 200", resp.StatusCode, time.Since(startedAt))
		}
	}
}
