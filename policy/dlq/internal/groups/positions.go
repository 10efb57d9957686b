package groups

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ErrMissingGroup is about a response of the brokers.
var ErrMissingGroup = errors.New("the response lacks the group")

// Position is where a group is in a partition. Both are negative if the brokers do not know them.
type Position struct{ StartOffset, Lag int64 }

// HasPassed also looks at the lag, because a broker saves a new start offset only with the next acknowledgement.
func (p Position) HasPassed(offset int64) bool { return p.StartOffset > offset || p.Lag == 0 }

// ReadPositions returns where a group is in each partition of a topic.
func ReadPositions(ctx context.Context, client kmsg.Requestor, group, topicName string, partitions int) ([]Position, error) {
	topic := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topicName}
	for partition := range partitions {
		topic.Partitions = append(topic.Partitions, int32(partition))
	}
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{
		{GroupID: group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{topic}},
	}

	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if len(response.Groups) != 1 {
		return nil, ErrMissingGroup
	}

	positions := slices.Repeat([]Position{{StartOffset: -1, Lag: -1}}, partitions)
	for _, t := range response.Groups[0].Topics {
		for _, partition := range t.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return nil, err
			}
			if index := int(partition.Partition); 0 <= index && index < len(positions) {
				positions[index] = Position{StartOffset: partition.StartOffset, Lag: partition.Lag}
			}
		}
	}
	return positions, kerr.ErrorForCode(response.Groups[0].ErrorCode)
}
