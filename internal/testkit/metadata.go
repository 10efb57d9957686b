package testkit

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// MetadataTopics returns n topics of 24 partitions and three replicas. Each takes about 1 KiB of a Metadata response.
func MetadataTopics(n int) []kmsg.MetadataResponseTopic {
	replicas := []int32{0, 1, 2}
	partitions := make([]kmsg.MetadataResponseTopicPartition, 24)
	for i := range partitions {
		partitions[i] = kmsg.MetadataResponseTopicPartition{Partition: int32(i), Replicas: replicas, ISR: replicas}
	}
	topics := make([]kmsg.MetadataResponseTopic, n)
	for i := range topics {
		topics[i] = kmsg.MetadataResponseTopic{Topic: new(fmt.Sprint("topic-", i)), Partitions: partitions}
		binary.BigEndian.PutUint32(topics[i].TopicID[:], uint32(i+1))
	}
	return topics
}
