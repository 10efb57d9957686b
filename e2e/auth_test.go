package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// way is a way to authenticate.
type way struct {
	name      string
	at        kafka.Listener
	mechanism string
	principal string // the client's principal, as the broker sees it
	audited   actor
}

// actor is a client's identity in the audit.
type actor struct{ principal, source, verifiedBy string }

var ways = []way{
	{"tls", kafka.TLS, "", "User:ANONYMOUS", actor{"", "none", "nobody"}},
	{"scram", kafka.SASLS, "SCRAM-SHA-256", "User:" + alice, actor{"User:" + alice, "sasl:SCRAM-SHA-256", "broker"}},
	{"oauth", kafka.SASLS, "OAUTHBEARER", "User:" + alice, actor{"User:" + alice, "sasl:OAUTHBEARER", "broker"}},
	{"mtls", kafka.MTLS, "", "User:" + alice, actor{"User:" + alice, "mtls", "proxy"}},
}

// security returns the security settings of Alice's clients.
func (w way) security(c *kafka.Cluster) client.Security {
	s := client.Security{CA: c.CAFile(), Mechanism: w.mechanism}
	if w.mechanism != "" {
		s.User, s.Password = alice, kafka.Password(alice)
	}
	if w.at == kafka.MTLS {
		s.Cert = c.Certificate(alice)
	}
	return s
}

// perSecured is the number of records that each client of TestTLS settles in each partition.
const perSecured = 100

// TestTLS: with TLS on both sides of ackproxy, each client library settles every record on each listener, under the
// right principal at the broker and in the audit. The clients stay connected when they have to authenticate again and
// while certificates are renewed.
func TestTLS(t *testing.T) {
	c := exclusiveCluster(t, secured)
	name, id := topic(t, c)
	if err := errors.Join(c.LogRequests(t.Context(), true), c.Allow(t.Context(), kadm.NewACLs().Allow("User:"+alice).AllowHosts().
		ResourcePatternType(kadm.ACLPatternPrefixed).Operations(kadm.OpRead, kadm.OpDescribe).Topics(name).Groups(name))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { noError(t, c.LogRequests(context.Background(), false)) })
	gates := map[kafka.Listener]*gate{}
	for _, l := range []kafka.Listener{kafka.TLS, kafka.SASLS, kafka.MTLS} {
		gates[l] = newGate(t, c, l)
	}
	clients := map[*client.Client]way{} // each client commits after every poll: kgo reports no offsets, so one answer must not cover two polls
	for _, w := range ways {
		for _, kind := range client.Kinds {
			id := string(kind) + "-" + w.name
			clients[start(t, client.Spec{Kind: kind, Bootstrap: gates[w.at].Bootstrap(), Topic: name, Group: group(t, c, id, nil), ID: id,
				Mode: client.ExplicitSync, Count: partitions * perSecured, Security: w.security(c)})] = w
		}
	}
	settleAll(t, c, name, clients, gates)
	for l, g := range gates {
		lines := audited(t, g.Gateway)
		for one, w := range clients {
			if w.at == l {
				compare(t, lines, id, true, one)
				named(t, lines, one, w)
			}
		}
	}
}

// settleAll has the clients settle half of their records before they authenticate again, and the other half while
// certificates are renewed.
func settleAll(t *testing.T, c *kafka.Cluster, topic string, clients map[*client.Client]way, gates map[kafka.Listener]*gate) {
	t.Helper()
	if err := c.Produce(t.Context(), topic, partitions, perSecured/2); err != nil {
		t.Fatal(err)
	}
	for one := range clients { // they all start at once, which alone can take the JVMs a minute on a busy machine
		testkit.Within(t, 3*time.Minute, one.ID+" to settle what is there", func() bool { return one.Settled() >= partitions*perSecured/2 })
	}
	for one, w := range clients {
		if w.at == kafka.SASLS {
			again(t, c, one.ID)
		}
	}
	for _, g := range gates {
		g.renew(t)
	}
	if err := c.Produce(t.Context(), topic, partitions, perSecured/2); err != nil {
		t.Fatal(err)
	}
	for _, g := range gates {
		g.renewed(t)
	}
	for one, w := range clients {
		if err := one.Wait(within(t, time.Minute)); err != nil {
			t.Fatal(err)
		}
		for _, e := range one.Events() {
			if e.Error != nil {
				t.Errorf("%s: %+v: %s", one.ID, e, *e.Error)
			}
		}
		known(t, c, one.ID, w)
	}
}

// again waits until a client has authenticated again: until one of its connections has served requests for longer than
// a login lasts.
func again(t *testing.T, c *kafka.Cluster, id string) {
	t.Helper()
	if err := testkit.Until(within(t, time.Minute), id+" to authenticate again", func(context.Context) bool {
		all, err := c.Requests(id)
		if err != nil {
			t.Fatal(err)
		}
		first := map[string]time.Time{} // by connection
		for _, r := range all {
			if first[r.Connection].IsZero() {
				first[r.Connection] = r.At
			}
			if r.At.Sub(first[r.Connection]) > kafka.SessionLifetime {
				return true
			}
		}
		return false
	}); err != nil {
		t.Fatal(err)
	}
}

// known checks the principal and the listener by which the brokers served a client.
func known(t *testing.T, c *kafka.Cluster, id string, w way) {
	t.Helper()
	all, err := c.Requests(id)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		if r.Listener != w.at || r.Principal != w.principal {
			t.Fatalf("%s was served as %s on %s, not as %s on %s", id, r.Principal, r.Listener, w.principal, w.at)
		}
	}
	if len(all) == 0 {
		t.Errorf("no broker has served %s", id)
	}
}
