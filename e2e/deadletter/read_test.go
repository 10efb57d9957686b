package deadletter

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// readAfterErrors reads a topic with one record, from a broker that fails its first ListOffsets requests.
func readAfterErrors(t *testing.T, listErr *kerr.Error, count int) ([]*kgo.Record, error) {
	t.Helper()
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	bootstrap := broker.ListenAddrs()[0]
	producer, err := kgo.NewClient(kgo.SeedBrokers(bootstrap))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	produced := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("job")})
	if err := produced.FirstErr(); err != nil {
		t.Fatal(err)
	}

	broker.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Err: listErr, Count: count})
	return Read(t.Context(), bootstrap, "orders")
}

func TestReadWaitsForANewLeader(t *testing.T) {
	t.Parallel()
	records, err := readAfterErrors(t, kerr.OffsetNotAvailable, 3)
	if err != nil || len(records) != 1 {
		t.Fatalf("got %d records and the error %v, want one record", len(records), err)
	}
}

func TestReadReturnsOtherErrors(t *testing.T) {
	t.Parallel()
	_, err := readAfterErrors(t, kerr.TopicAuthorizationFailed, 3)
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Fatalf("got %v, want the broker's error", err)
	}
}
