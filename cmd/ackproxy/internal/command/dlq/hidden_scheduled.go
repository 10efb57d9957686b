package dlq

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// checkScheduledTopicsVisible fails if the brokers hide a scheduled topic that the configuration uses. The commands
// pass over such a topic without a sign, and with it over jobs that are overdue.
func (p *dlqLocation) checkScheduledTopicsVisible(ctx context.Context, dlqTopics ...string) error {
	request := kmsg.NewPtrMetadataRequest()
	for _, dlqTopic := range dlqTopics {
		if p.routing != nil && config.MayScheduleFor(p.routing, dlqTopic) {
			request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: new(dlqname.Scheduled(dlqTopic))})
		}
	}
	if len(request.Topics) == 0 {
		return nil
	}

	client, err := kafkaread.NewClient(p.opts)
	if err != nil {
		return err
	}
	defer client.Close()

	response, err := request.RequestWith(ctx, client.Client)
	if err != nil {
		return fmt.Errorf("describe the scheduled topics: %w", err)
	}

	var hidden []string
	for _, topic := range response.Topics {
		if topic.Topic != nil && errors.Is(kerr.ErrorForCode(topic.ErrorCode), kerr.TopicAuthorizationFailed) {
			hidden = append(hidden, *topic.Topic)
		}
	}
	if hidden == nil {
		return nil
	}
	return fmt.Errorf("scheduled and overdue dead letters were not read, because this user may not see %s "+
		"(allow it the same there as on the dead-letter topic)", english.NamedList("topic", hidden, maxCommands))
}
