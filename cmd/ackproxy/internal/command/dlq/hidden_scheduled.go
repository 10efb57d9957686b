package dlq

import (
	"context"
	"fmt"
	"slices"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// checkScheduledTopicsReadable fails if the user may not read a scheduled topic that the configuration uses. The commands
// pass over such a topic, and with it over jobs that are overdue.
func (p *dlqLocation) checkScheduledTopicsReadable(ctx context.Context, dlqTopics ...string) error {
	var topics []string
	for _, dlqTopic := range dlqTopics {
		if p.routing != nil && config.MayScheduleFor(p.routing, dlqTopic) {
			topics = append(topics, dlqname.Scheduled(dlqTopic))
		}
	}
	if len(topics) == 0 {
		return nil
	}

	client, err := kafkaread.NewClient(p.opts)
	if err != nil {
		return err
	}
	defer client.Close()

	isUnreadable, err := redrive.FindUnreadableTopics(ctx, client.Client, topics)
	if err != nil {
		return fmt.Errorf("describe the scheduled topics: %w", err)
	}
	unreadable := slices.DeleteFunc(topics, func(topic string) bool { return !isUnreadable[topic] })
	if len(unreadable) == 0 {
		return nil
	}
	return fmt.Errorf("scheduled and overdue dead letters were not read, because this user may not read %s "+
		"(allow it the same there as on the dead-letter topic)", english.NamedList("topic", unreadable, maxCommands))
}
