package plugins

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These limits keep the topic quick to make.
const (
	maxPartition = 9999
	maxOffset    = 1_000_000_000_000
)

// recreateTopicWithRecords makes the topic anew, so that what a policy does to one request does not come back in the
// next.
func (b *broker) recreateTopicWithRecords(ctx context.Context) error {
	if err := b.cluster.DeleteTopic(b.topic); err != nil {
		return err
	}
	if err := b.cluster.CreateTopic(b.topic, b.partition+1, nil); err != nil {
		return err
	}

	for left := b.offset; left > 0; left -= math.MaxInt32 {
		if err := b.produceFillerBatch(ctx, int32(min(left, math.MaxInt32))); err != nil {
			return err
		}
	}

	if err := b.cluster.DeleteRecords(b.topic, b.partition, b.offset); err != nil {
		return err
	}

	var headers []kgo.RecordHeader
	for _, header := range b.headers {
		name, value, _ := strings.Cut(header, "=")
		headers = append(headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}

	headers = append(headers, kgo.RecordHeader{Key: "source", Value: []byte("ackproxy plugins check")})
	var records []*kgo.Record
	for i := range len(ackSample{}.types) {
		key := cmp.Or(b.key, fmt.Sprint("key-", i))
		value := cmp.Or(b.value, fmt.Sprintf(`{"id": %d}`, i))
		records = append(records, &kgo.Record{
			Topic:     b.topic,
			Partition: b.partition,
			Key:       []byte(key),
			Value:     []byte(value),
			Headers:   headers,
		})
	}

	producer, err := b.newClient(b.address()) // an earlier one would keep the id of the old topic
	if err != nil {
		return err
	}
	defer producer.Close()
	return producer.ProduceSync(ctx, records...).FirstErr()
}

// produceFillerBatch writes a batch that only claims to have offsetsToSkip records. The embedded broker believes its
// header.
func (b *broker) produceFillerBatch(ctx context.Context, offsetsToSkip int32) error {
	const afterLength, afterChecksum = 12, 21 // bytes of a batch
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1,
		Magic:                2,
		LastOffsetDelta:      offsetsToSkip - 1,
		ProducerID:           -1,
		ProducerEpoch:        -1,
		FirstSequence:        -1,
		NumRecords:           offsetsToSkip,
	}

	encoded := batch.AppendTo(nil)
	batch.Length = int32(len(encoded) - afterLength)
	batch.CRC = int32(crc32.Checksum(encoded[afterChecksum:], crc32.MakeTable(crc32.Castagnoli)))
	request := kmsg.ProduceRequest{
		Acks: -1,
		Topics: []kmsg.ProduceRequestTopic{{Topic: b.topic, TopicID: b.cluster.TopicInfo(b.topic).TopicID,
			Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: b.partition, Records: batch.AppendTo(nil)}}}},
	}

	resp, err := request.RequestWith(ctx, b.direct.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
