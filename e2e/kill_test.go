package e2e

import (
	"testing"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestBrokerKilled kills a broker under load and starts it again. The clients continue through the proxy without help
// and settle every record. The audit has every acknowledgement that succeeded for a client.
func TestBrokerKilled(t *testing.T) {
	testenv.BeforeRelease(t, "another restart of a broker") // TestAuditTruth kills brokers, too
	c := exclusiveCluster(t, failingBrokers)
	g := proxy(t, c, gateway.Options{})
	l := startLoad(t, c, g, client.ExplicitSync)
	l.more(t, 100)
	leader, err := c.Leader(t.Context(), l.topic, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes[leader-1].Kill(); err != nil {
		t.Fatal(err)
	}
	l.more(t, 100)
	if err := c.Nodes[leader-1].Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.MoveLeader(t.Context(), l.topic, 0, leader); err != nil { // clients must return to this broker, at its old address
		t.Fatal(err)
	}
	l.more(t, 100)
	records := l.finish(t, c)
	t.Logf("node %d killed and restarted under load, %d records", leader, records)
	l.check(t, g, records)
}
