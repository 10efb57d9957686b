package kafkaread

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// One large batch, and many small ones in one answer.
func TestReadDecompressesLittleAtATime(t *testing.T) {
	t.Parallel()
	const records, size = 40, 500_000
	for _, together := range []int{records, 1} {
		seeds := kgo.SeedBrokers(testkit.Broker(t, kfake.SeedTopics(1, "dense")).ListenAddrs()...)
		client, err := NewClient([]kgo.Opt{seeds}, kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(50<<20),
			kgo.ProducerBatchCompression(kgo.ZstdCompression()))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		for i := range records {
			client.Produce(t.Context(), &kgo.Record{Topic: "dense", Value: bytes.Repeat([]byte{byte(i)}, size)}, nil)
			if (i+1)%together == 0 {
				client.Flush(t.Context())
			}
		}

		topic, err := client.Describe(t.Context(), "dense")
		if err != nil {
			t.Fatal(err)
		}

		cursor := client.Cursor(topic, 0, 3, records)
		for next := int64(3); next < records; {
			read, err := cursor.Read(t.Context())
			if err != nil || len(read) == 0 || len(read) > records/2 {
				t.Fatalf("batches of %d: got %d records at once, %v, want from one to half of all",
					together, len(read), err)
			}
			for _, r := range read {
				if r.Offset != next || bytes.Count(r.Value, []byte{byte(next)}) != size {
					t.Fatalf("got offset %d, want record %d with its value", r.Offset, next)
				}
				next++
			}
		}
	}
}
