package pace

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
)

// This file asks the brokers about the group.

func (p *Pacer) readMembers(ctx context.Context) error {
	return p.client.Retry(ctx, func() error {
		request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{p.group}}
		response, err := request.RequestWith(ctx, p.client)
		if err != nil {
			return err
		}
		if len(response.Groups) != 1 {
			return groups.ErrMissingGroup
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

func (p *Pacer) readSample(ctx context.Context) (sample, error) {
	ends, err := p.client.Offsets(ctx, p.topic, kafkaread.End)
	if err != nil {
		return sample{}, err
	}
	var positions []groups.Position
	err = p.client.Retry(ctx, func() (err error) {
		positions, err = groups.ReadPositions(ctx, p.client, p.group, p.topic.Name, len(p.topic.Leaders))
		return err
	})

	s := sample{at: time.Now()}
	for partition, at := range positions {
		end := ends[partition]
		waitingRecords := at.Lag
		switch {
		case at.StartOffset < 0:
			at.StartOffset = p.recent[partition]
			waitingRecords = end - p.recent[partition]
			s.finishedRecords += p.firstEnds[partition]
		case at.Lag < 0: // before Kafka 4.2
			waitingRecords = end - at.StartOffset
			s.finishedRecords += at.StartOffset
		default:
			s.finishedRecords += end - at.Lag
		}

		waitingCopies := min(p.countCopies(int32(partition), at.StartOffset), waitingRecords)
		s.waitingRecords += waitingRecords
		s.waitingCopies += waitingCopies
		s.finishedCopies += p.countCopies(int32(partition), p.recent[partition]) - waitingCopies
		s.oldRecords += max(waitingRecords-(end-p.recent[partition]), 0)
	}
	return s, err
}
