package history

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

// Topic is the name of the topic. It is outside the prefix of dead-letter topics, whose consumers expect only dead
// letters.
const Topic = "ackproxy-redrive.history"

// maxBatchBytes is the largest batch that the topic takes if Create has made it, in bytes. It is Kafka's default.
const maxBatchBytes = "1048588"

// Create creates the topic, with no fewer replicas than the dead-letter topic has. An existing topic is no error. warn
// is called with what the cluster has refused.
func Create(ctx context.Context, client *kgo.Client, deadLetterTopic string, warn func(string)) error {
	topic := kafkaclient.NewTopic{Name: Topic, Partitions: 1, Settings: []kafkaclient.Setting{
		{Key: "cleanup.policy", Values: []string{"compact"}, IsRequired: true},
		{Key: "max.message.bytes", Values: []string{maxBatchBytes}},
	}}

	letters, err := kafkaclient.Topic(ctx, client, deadLetterTopic)
	if err == nil && len(letters.Partitions) > 0 && len(letters.Partitions[0].Replicas) > kafkaclient.SafeReplicas {
		topic.Replicas = int16(len(letters.Partitions[0].Replicas))
	}

	made, err := topic.Create(ctx, client, false)
	if made.Fallback != "" {
		warn(made.Fallback)
	}
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}
