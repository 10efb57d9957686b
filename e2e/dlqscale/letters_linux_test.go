package dlqscale

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	sourceTopic = "orders"
	dlqTopic    = "dlq.orders"
	partitions  = 3
	openLetters = 100
	valueBytes  = 1024
	openMessage = "card declined"

	// firstOffset is beyond the copies that a redrive writes to the empty source topic, which have not failed.
	firstOffset = 10_000_000
)

// writeDeadLetters spreads those that stay open over the whole topic. As in a real queue, most records between two
// failures have not failed, and the messages have numbers.
func writeDeadLetters(b *testing.B, cluster *kafka.Cluster, count int, newValue func(number int) []byte) {
	source, err := cluster.Admin().CreateTopic(b.Context(), partitions, 1, nil, sourceTopic)
	if err == nil {
		_, err = cluster.CreateTopic(b.Context(), dlqTopic, partitions)
	}
	if err != nil {
		b.Fatal(err)
	}

	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.Bootstrap()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()

	messages := []string{"cannot parse payment %d", "no customer for order %d"}
	var batch []*kgo.Record
	for i := range count {
		l := letter.Letter{
			Group: "billing", Topic: sourceTopic, TopicID: [16]byte(source.ID), Partition: int32(i % partitions),
			Offset: int64(firstOffset + 100*i + i*i%97), DeliveryCount: 1,
			Member: "AAAAAAAAAAAAAAAAAAAAAA", ClientID: "billing-1",
			Reason: letter.ClientReject, Message: fmt.Sprintf(messages[i%len(messages)], i), API: "ShareFetch",
			Time: time.Now(), Payload: letter.Full, Source: &policy.Record{Timestamp: time.Now().UnixMilli()},
		}
		if i%(count/openLetters) == 0 {
			l.Message = openMessage
		}

		record := &kgo.Record{
			Topic: dlqTopic, Partition: l.Partition, Key: fmt.Append(nil, "order-", i), Value: newValue(i),
		}
		for _, h := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(h))
		}

		if batch = append(batch, record); len(batch) == 5000 || i == count-1 {
			if err := client.ProduceSync(b.Context(), batch...).FirstErr(); err != nil {
				b.Fatal(err)
			}
			batch = nil
		}
	}
}

func randomValue(int) []byte {
	value := make([]byte, valueBytes)
	rand.Read(value)
	return value
}

// replayAllButOpen uses the command, so that the history is a real one.
func replayAllButOpen(b *testing.B, program string, cluster *kafka.Cluster, count int) {
	cmd := dlqCommand(b, program, cluster,
		"redrive", "--filter", "message!="+openMessage, "--batch-records", "1000", "-o", "json")
	measure(b, cmd, fmt.Sprintf(":%d,", count-openLetters))
}
