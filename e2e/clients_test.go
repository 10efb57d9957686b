package e2e

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/ledger"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// TestClients: the audit has every acknowledgement of each client library, in each mode and on both carriers. Count,
// type, order and the broker's answer match what the client saw.
func TestClients(t *testing.T) {
	modes := []string{client.Explicit, client.ExplicitSync, client.Implicit, client.ImplicitSync}
	matrix(t, sharedCluster(t, threeBrokers), client.Kinds, modes)
}

// TestClientsOnOneBroker: only here is librdkafka certain to acknowledge on ShareFetch.
func TestClientsOnOneBroker(t *testing.T) {
	matrix(t, sharedCluster(t, oneBroker), []client.Kind{client.Python}, []string{client.Explicit, client.Implicit})
}

// perPartition is the number of records that each member of a matrix settles in each partition: 2,100 in all.
const perPartition = 700

// matrix runs one client of each library at the same time, each in its own group. It does so for each mode.
func matrix(t *testing.T, c *kafka.Cluster, kinds []client.Kind, modes []string) {
	g := proxy(t, c, gateway.Options{})
	name, id := topic(t, c)
	if err := c.Produce(t.Context(), name, partitions, perPartition); err != nil {
		t.Fatal(err)
	}
	var all []*client.Client
	for i, mode := range modes {
		var now []*client.Client
		for _, kind := range kinds {
			now = append(now, start(t, client.Spec{
				Kind: kind, Bootstrap: g.Bootstrap(), Topic: name, Group: group(t, c, string(kind)+"-"+mode, nil), ID: string(kind) + "-" + mode,
				Mode: mode, Count: partitions * perPartition, Seed: i, Renew: kafka.AtLeast(c.Version, "4.2.0"), // in older releases the whole request fails
				RecordLimit: mode == client.ExplicitSync && kafka.AtLeast(c.Version, "4.2.0"),
			}))
		}
		for _, one := range now {
			if err := one.Wait(within(t, 2*time.Minute)); err != nil {
				t.Fatal(err)
			}
		}
		all = append(all, now...)
	}
	lines := audited(t, g)
	for _, one := range all {
		t.Run(one.ID, func(t *testing.T) { calm(t, one, lines, id, len(c.Nodes)) })
	}
}

// calm checks one client of a matrix. Nothing may have failed.
func calm(t *testing.T, c *client.Client, lines []*event.Event, topicID string, brokers int) {
	entries := compare(t, lines, topicID, true, c)
	if got := c.Settled(); got != partitions*perPartition {
		t.Errorf("%d records settled", got)
	}
	for _, e := range c.Events() {
		if e.Error != nil {
			t.Errorf("%+v: %s", e, *e.Error)
		}
	}
	if !gateway.Direct() {
		types(t, c, entries)
		carriers(t, c, entries, brokers)
		even(t, c, lines)
	}
}

// even checks that the audit marks nothing as odd, and that the client released all delivered records that it did not
// settle.
func even(t *testing.T, c *client.Client, lines []*event.Event) {
	n, odd := map[string]int{}, 0
	for _, l := range lines {
		if id := l.Actor.Claimed.ClientID; id == nil || *id != c.ID {
			continue
		}
		n[l.Type+" "+l.Lease.Reason]++
		if len(l.Anomalies) > 0 || l.Lease.Reason != "" && l.Lease.Reason != "session_closed" {
			if odd++; odd <= 5 {
				t.Errorf("%v: %+v %+v %+v", l.Anomalies, l.Lease, l.Ack, l.Verdict)
			}
		}
	}
	t.Logf("events: %v, odd %d", n, odd)
	if n["share.acquire "] == 0 {
		t.Error("no delivery")
	}
}

// types checks the acknowledgement types: an implicit client only accepts, an explicit one uses all types that it has.
func types(t *testing.T, c *client.Client, entries map[ledger.Key][]ledger.Entry) {
	n := map[string]int{}
	for _, es := range entries {
		for _, e := range es {
			n[e.Type]++
		}
	}
	t.Logf("audited types: %v", n)
	explicit := c.Mode == client.Explicit || c.Mode == client.ExplicitSync
	for kind, want := range map[string]bool{"accept": true, "release": explicit, "reject": explicit,
		"renew": explicit && c.Renew && c.Kind != client.Python} {
		if (n[kind] > 0) != want {
			t.Errorf("%d of type %s", n[kind], kind)
		}
	}
}

// carriers checks which requests carried the acknowledgements. A client that commits uses ShareAcknowledge for all. A
// client that only polls uses ShareFetch if its next fetch goes to the same broker, and ShareAcknowledge otherwise.
// With three leaders, librdkafka sends most or all by ShareAcknowledge, because it fetches from the brokers in turn.
// kgo sends its renewals that way.
func carriers(t *testing.T, c *client.Client, entries map[ledger.Key][]ledger.Entry, brokers int) {
	n := map[string]int{}
	for _, es := range entries {
		for _, e := range es {
			n[e.Carrier]++
		}
	}
	t.Logf("carriers: %v", n)
	syncs := c.Mode == client.ExplicitSync || c.Mode == client.ImplicitSync
	rotates := c.Kind == client.Python && brokers > 1
	if syncs && n["share_fetch"] > 0 || !syncs && !rotates && n["share_fetch"] == 0 {
		t.Errorf("acknowledgements rode on %v", n)
	}
}
