package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// A former leader serves fetches as a follower, whose high watermark lags behind the records that members have received.
func TestDeadLettersAfterLeaderMoves(t *testing.T) {
	f := newDLQFixture(t, sharedCluster(t, threeBrokers))
	f.create(f.topic)
	f.create(f.dlq)
	config := f.file("protocol: {keep_records: 0}\npolicies: [{name: dlq, builtin: dlq, config: {budget: 15s}}]")
	sidecar := proxy(t, f.cluster, gateway.Options{Args: []string{"--config", config}})
	start(t, client.Spec{
		Kind: client.Kgo, Bootstrap: sidecar.Bootstrap(), Topic: f.topic, Group: group(t, f.cluster, "g", nil), ID: "member",
		Mode: client.ExplicitSync, Failures: 100,
	})

	producer := f.producer()
	for i := range testenv.Rounds(30, 12) {
		if i%10 == 1 {
			leader, err := f.cluster.Leader(f.ctx, f.topic, 0)
			f.must(err)
			f.must(f.cluster.MoveLeader(f.ctx, f.topic, 0, leader%3+1))
		}
		offset := fmt.Sprint(i)
		f.must(producer.ProduceSync(f.ctx, kgo.KeyStringRecord("key", offset)).FirstErr())

		testkit.Within(t, 2*time.Minute, "the dead letter of offset "+offset, func() (found bool) {
			deadLetters, _ := deadletter.Read(f.ctx, f.cluster.Nodes[0].Client(), f.dlq)
			for _, deadLetter := range deadLetters {
				origin, _ := deadletter.Header(deadLetter, "__dlq.errors.offset")
				if string(deadLetter.Key) != "key" || string(deadLetter.Value) != origin {
					t.Fatalf("the dead letter of offset %s has key %q and value %q, want the record's", origin, deadLetter.Key, deadLetter.Value)
				}
				found = found || origin == offset
			}
			return found
		})
	}
}
