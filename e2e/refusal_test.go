package e2e

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/e2e/restart"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The limit for a principal ends a connection in its login. No library may take that for a wrong password and give up.
func TestRefusedClientsComeBack(t *testing.T) {
	c := sharedCluster(t, restart.Brokers)
	if err := c.Allow(t.Context(), kadm.NewACLs().Allow("User:alice").AllowHosts().ResourcePatternType(kadm.ACLPatternPrefixed).
		Operations(kadm.OpRead, kadm.OpDescribe).Topics(t.Name()).Groups(t.Name())); err != nil {
		t.Fatal(err)
	}
	name, _ := topic(t, c)
	if err := c.Produce(t.Context(), name, partitions, 1); err != nil {
		t.Fatal(err)
	}
	const limit = 16
	refused := regexp.MustCompile(`refused_total\{reason="principal_limit"\} ([2-9]|\d\d)`)
	var members []*client.Client
	for _, kind := range client.Kinds {
		g := proxy(t, c, gateway.Options{Env: []string{"ACKPROXY_LISTEN_LIMITS_MAX_CONNECTIONS_PER_PRINCIPAL=" + strconv.Itoa(limit)}})
		release := holdLogins(t, g, limit)
		members = append(members, start(t, client.Spec{Kind: kind, Bootstrap: g.Bootstrap(), Topic: name, ID: string(kind), Group: group(t, c, string(kind), nil),
			Mode: client.ImplicitSync, Count: partitions, Security: client.Security{Mechanism: "PLAIN", User: "alice", Password: kafka.Password("alice")}}))
		testkit.Within(t, time.Minute, string(kind)+" to be refused twice", func() bool {
			text, _ := g.Metrics(t.Context())
			return refused.MatchString(text)
		})
		release()
	}
	for _, m := range members {
		if err := m.Wait(within(t, 2*time.Minute)); err != nil || m.Settled() != partitions {
			t.Errorf("%s has settled %d records: %v", m.ID, m.Settled(), err)
		}
	}
}

// holdLogins keeps n connections of alice open.
func holdLogins(t *testing.T, g *gateway.Gateway, n int) (release func()) {
	var all []*kgo.Client
	for range n {
		cl, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.DisableClientMetrics(), kgo.ConnIdleTimeout(5*time.Minute),
			kgo.SASL(plain.Auth{User: "alice", Pass: kafka.Password("alice")}.AsMechanism()))
		if err == nil {
			err = cl.Ping(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, cl)
	}
	return func() {
		for _, cl := range all {
			cl.Close()
		}
	}
}
