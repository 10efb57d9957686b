package redrive

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// readStartOffsets returns where a group is in a topic, by partition. It leaves out the partitions that have no saved
// start offset. After an error, it returns those that the brokers have told.
func (c *catalog) readStartOffsets(ctx context.Context, client *kafkaread.Client, at groupTopic) (map[int32]int64, error) {
	topic := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: at.topic}
	for partition := range c.partitionCounts[at.topic] {
		topic.Partitions = append(topic.Partitions, partition)
	}
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{
		{GroupID: at.group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{topic}},
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}

	starts := map[int32]int64{}
	for _, group := range response.Groups {
		err = errors.Join(err, kerr.ErrorForCode(group.ErrorCode))
		for _, t := range group.Topics {
			for _, p := range t.Partitions {
				err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
				if p.ErrorCode == 0 && p.StartOffset >= 0 {
					starts[p.Partition] = p.StartOffset
				}
			}
		}
	}
	return starts, err
}
