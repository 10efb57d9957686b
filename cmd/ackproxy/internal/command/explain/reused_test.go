package explain

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// withRejectedRecords starts a broker with some records, and returns a log in which billing rejects the first two.
func withRejectedRecords(t *testing.T, records ...*kgo.Record) (broker, log string) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	broker = cluster.ListenAddrs()[0]
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}

	l := new(logtest.Log)
	l.Member("pod-a").Deliver(1, 0, 1, 1).Ack(2, "reject", logtest.Accepted)
	id := codec.UUID(cluster.TopicInfo("orders").TopicID).String()
	return broker, strings.ReplaceAll(l.String(), logtest.TopicID("orders"), id)
}

func TestRecordNewerThanItsLastDelivery(t *testing.T) {
	broker, log := withRejectedRecords(t,
		&kgo.Record{Timestamp: logtest.Time(4)}, // within the skew of clocks
		&kgo.Record{Timestamp: logtest.Time(1).Add(time.Minute), Key: []byte("new")})

	for args, want := range map[string]bool{
		"orders/0/0":                         false,
		"orders/0/1":                         true,
		"orders/0/1 --group billing -o json": true,
		"orders --key new --since 2000-01-01T00:00:00Z": true,
	} {
		r := clitest.RunWithStdin(log, strings.Fields("explain --upstream "+broker+" "+args)...)
		if r.Status != 0 || strings.Contains(r.Err, "newer than its last delivery") != want {
			t.Errorf("%s: got %+v, want exit code 0, and a warning: %v", args, r, want)
		}
	}
}
