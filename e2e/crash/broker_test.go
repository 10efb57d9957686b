package crash

import (
	"crypto/rand"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// A redrive reads its history like this. An aborted entry that looks committed makes it skip a dead letter.
func TestFullResponseHidesOnlyAbortedRecords(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	broker, err := NewFake(0)
	must(err)
	defer broker.Close()
	broker.Watch(newLedger())

	client, err := kafkaread.NewClient([]kgo.Opt{kgo.SeedBrokers(broker.Addrs()...)},
		kgo.TransactionalID("redrive"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(err)
	defer client.Close()

	for _, outcome := range []string{"aborted", "committed", "committed"} {
		record := &kgo.Record{Topic: source, Key: []byte(outcome), Value: make([]byte, kafkaread.DefaultMaxBytes/2)}
		rand.Read(record.Value) // compression would leave room in the response
		must(client.BeginTransaction())
		must(client.ProduceSync(t.Context(), record).FirstErr())
		must(client.EndTransaction(t.Context(), kgo.TransactionEndTry(outcome == "committed")))
	}

	topic, err := client.Describe(t.Context(), source)
	must(err)
	ends, err := client.Offsets(t.Context(), topic, kafkaread.End)
	must(err)
	cursor := client.Cursor(topic, 0, 0, ends[0])
	cursor.Committed = true

	counts := map[string]int{}
	must(cursor.Each(t.Context(), func(record *kgo.Record) error {
		counts[string(record.Key)]++
		return nil
	}))
	if counts["aborted"] != 0 || counts["committed"] != 2 {
		t.Errorf("the cursor has read %v, want only the two committed records", counts)
	}
}
