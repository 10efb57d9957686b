package history

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

// Topic is the name of the topic. It is outside the prefix of dead-letter topics, whose consumers expect only letters.
const Topic = "ackproxy-redrive.history"

// maxBatch is the largest batch that the topic takes if Create has made it, in bytes. It is Kafka's default.
const maxBatch = "1048588"

// Create creates the topic, with as many replicas as the dead-letter topic has. An existing topic is no error.
func Create(ctx context.Context, client *kgo.Client, deadLetterTopic string) error {
	replicas := int16(-1)
	if t, err := kafkaclient.Topic(ctx, client, deadLetterTopic); err == nil && len(t.Partitions) > 0 {
		replicas = int16(len(t.Partitions[0].Replicas))
	}
	configs := map[string]*string{"cleanup.policy": new("compact"), "max.message.bytes": new(maxBatch)}
	_, err := kadm.NewClient(client).CreateTopic(ctx, 1, replicas, configs, Topic)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}
	return err
}
