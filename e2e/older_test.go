package e2e

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestOlderBrokers runs TestClients on the older releases that have share groups.
func TestOlderBrokers(t *testing.T) {
	testenv.BeforeRelease(t, "older versions of Kafka")
	t.Parallel()
	for _, v := range kafka.Versions[1:] {
		t.Run(v, func(t *testing.T) {
			c := sharedCluster(t, kafka.Options{Version: v, Nodes: 1, Patience: time.Minute})
			kinds := client.Kinds
			if !kafka.AtLeast(v, "4.2.0") {
				// 4.1 requires member ids in the URL form of base64. librdkafka 2.16.0 uses the standard form. About
				// every second member has a + or a / in its id and gets nothing but UNKNOWN_SERVER_ERROR.
				kinds = []client.Kind{client.Java, client.Kgo}
			}
			matrix(t, c, kinds, []string{client.Explicit, client.ExplicitSync})
			t.Run("dead letters", func(t *testing.T) { clientsReject(t, c, kinds) })
			t.Run("rules", func(t *testing.T) { olderLimits(t, c, kafka.AtLeast(v, "4.2.0")) })
			t.Run("new-group", fetchTrial{cluster: c, kinds: kinds}.newGroup)
			t.Run("lag", func(t *testing.T) { olderLag(t, c) })
		})
	}
}
