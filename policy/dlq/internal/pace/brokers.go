package pace

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// This file asks the brokers about the group.

var errMissingGroup = errors.New("the response lacks the group")

func (p *Pacer) readMembers(ctx context.Context) error {
	return p.client.Retry(ctx, func() error {
		request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{p.group}}
		response, err := request.RequestWith(ctx, p.client)
		if err != nil {
			return err
		}
		if len(response.Groups) != 1 {
			return errMissingGroup
		}

		p.members = 0
		p.membersAt = time.Now()
		for _, member := range response.Groups[0].Members {
			if slices.Contains(member.SubscribedTopicNames, p.topic.Name) {
				p.members++
			}
		}
		return kerr.ErrorForCode(response.Groups[0].ErrorCode)
	})
}

// position is where a group is in a partition. Both are negative if the brokers do not know them.
type position struct{ startOffset, lag int64 }

func (p *Pacer) readPositions(ctx context.Context) ([]position, error) {
	topic := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: p.topic.Name}
	for partition := range p.topic.Leaders {
		topic.Partitions = append(topic.Partitions, int32(partition))
	}
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{
		{GroupID: p.group, Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{topic}},
	}

	response, err := request.RequestWith(ctx, p.client)
	if err != nil {
		return nil, err
	}
	if len(response.Groups) != 1 {
		return nil, errMissingGroup
	}

	positions := slices.Repeat([]position{{startOffset: -1, lag: -1}}, len(p.topic.Leaders))
	for _, t := range response.Groups[0].Topics {
		for _, partition := range t.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return nil, err
			}
			if index := int(partition.Partition); 0 <= index && index < len(positions) {
				positions[index] = position{startOffset: partition.StartOffset, lag: partition.Lag}
			}
		}
	}
	return positions, kerr.ErrorForCode(response.Groups[0].ErrorCode)
}

func (p *Pacer) readSample(ctx context.Context) (sample, error) {
	ends, err := p.client.Offsets(ctx, p.topic, kafkaread.End)
	if err != nil {
		return sample{}, err
	}
	var positions []position
	err = p.client.Retry(ctx, func() (err error) {
		positions, err = p.readPositions(ctx)
		return err
	})

	s := sample{at: time.Now()}
	for partition, at := range positions {
		end := ends[partition]
		waitingRecords := at.lag
		switch {
		case at.startOffset < 0:
			at.startOffset = p.recent[partition]
			waitingRecords = end - p.recent[partition]
			s.finishedRecords += p.firstEnds[partition]
		case at.lag < 0: // before Kafka 4.2
			waitingRecords = end - at.startOffset
			s.finishedRecords += at.startOffset
		default:
			s.finishedRecords += end - at.lag
		}

		waitingCopies := min(p.countCopies(int32(partition), at.startOffset), waitingRecords)
		s.waitingRecords += waitingRecords
		s.waitingCopies += waitingCopies
		s.finishedCopies += p.countCopies(int32(partition), p.recent[partition]) - waitingCopies
		s.oldRecords += max(waitingRecords-(end-p.recent[partition]), 0)
	}
	return s, err
}
