package e2e

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestTopicOfAStartingCluster has a broker that is set up for a cluster of three, and is still alone.
func TestTopicOfAStartingCluster(t *testing.T) {
	testenv.BeforeRelease(t, "a Kafka of its own")
	c := sharedCluster(t, kafka.Options{Version: kafka.Versions[0], Nodes: 1, Cold: true, Properties: "default.replication.factor=3"})
	const want = "only 1 replica, although the brokers' default.replication.factor asks for more"
	problems, notes := audittopic.Topics{Name: "audit"}.Check(t.Context(), c.Client())
	if len(problems) > 0 || strings.Count(strings.Join(notes, "\n"), want) != 2 {
		t.Errorf("the problems %q and the notes %q, want %q for the log and its index", problems, notes, want)
	}
	made, err := kafkaclient.NewTopic{Name: "letters", Partitions: 1}.Create(t.Context(), c.Client(), false)
	if err != nil || !strings.Contains(made.Fallback, want) {
		t.Errorf("%v, and the warning %q, want %q", err, made.Fallback, want)
	}
}
