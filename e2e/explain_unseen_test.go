package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestBrokerDeliversToClosedConnections has no proxy. It shows why no log can have every record after a kill: each
// fetch that waits at the broker can use up a delivery, although its connection was closed before the record existed.
// In a few of a hundred cases, the broker answers one of the fetches empty instead. So several groups try.
func TestBrokerDeliversToClosedConnections(t *testing.T) {
	c, ctx := sharedCluster(t, oneBroker), within(t, 3*time.Minute)
	groups := map[string]string{} // by topic
	for i := range 5 {
		topic := fmt.Sprint(t.Name(), "-", i)
		groups[topic] = produceToClosedConnections(ctx, t, c, topic)
	}
	testkit.Within(t, time.Minute, "the broker to give up a record that nobody has received", func() bool {
		for topic, g := range groups {
			if lag, err := c.ShareLag(ctx, g, topic, 1); err == nil && lag == 0 {
				return true
			}
		}
		return false
	})
}

// produceToClosedConnections creates a topic, and returns its group. For each delivery that the group allows, a member
// sends a fetch and closes its connection. Then a record arrives.
func produceToClosedConnections(ctx context.Context, t *testing.T, c *kafka.Cluster, name string) string {
	const limit = 2
	id, err := c.CreateTopic(ctx, name, 1)
	noError(t, err)
	g := group(t, c, name, map[string]string{"share.delivery.count.limit": fmt.Sprint(limit)})
	var members []*outage.Hand
	for offset := range int64(limit) { // each member opens its session with one record
		m, err := outage.Join(c.Bootstrap(), g, name, id)
		noError(t, err)
		m.ID = fmt.Sprint(offset, m.ID[1:])
		noError(t, m.Join(m.Member, name), c.Produce(ctx, name, 1, 1))
		_, err = m.Fetch(ctx, 1, 1)
		_, err2 := m.Acknowledge(attack.Ack{First: offset, Last: offset, Types: []int8{accepts}})
		noError(t, err, err2)
		members = append(members, m)
	}
	for _, m := range members {
		q := m.Member.Fetch(10).(*kmsg.ShareFetchRequest)
		q.MaxWaitMillis = 8000 // the second fetch is answered only then
		noError(t, m.Send(q), m.Close())
	}
	noError(t, c.Produce(ctx, name, 1, 1))
	return g
}
