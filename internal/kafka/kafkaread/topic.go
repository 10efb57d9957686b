package kafkaread

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// ErrTopicDeleted means that a topic was deleted after it was described. Another may have its name now.
var ErrTopicDeleted = errors.New("it was deleted while it was read")

// metadataLag is how long a broker may still deny a topic that another broker has described.
const metadataLag = 2 * time.Second

// Topic is a topic with the partitions that it had when it was described. Cursors and Offsets update its leaders, so
// only one goroutine may use it.
type Topic struct {
	Name    string
	ID      [16]byte
	Leaders []int32 // by partition; negative: there is none
	Offline Offline // nil before SkipOffline
}

// Describe returns a topic. If it does not exist, the error is kerr.UnknownTopicOrPartition.
func (c *Client) Describe(ctx context.Context, name string) (topic *Topic, err error) {
	err = c.Retry(ctx, func() error {
		topic, err = c.describeTopicOnce(ctx, name)
		if errors.Is(err, kerr.UnknownTopicOrPartition) {
			return permanentError{err}
		}
		return err
	})
	return topic, err
}

func (c *Client) describeTopicOnce(ctx context.Context, name string) (*Topic, error) {
	found, err := kafkaclient.Topic(ctx, c, name)
	if err != nil {
		return nil, err
	}
	return TopicFromMetadata(name, found), nil
}

// TopicFromMetadata returns the topic that a broker has described.
func TopicFromMetadata(name string, found *kmsg.MetadataResponseTopic) *Topic {
	topic := &Topic{Name: name, ID: found.TopicID, Leaders: make([]int32, len(found.Partitions))}
	for _, p := range found.Partitions {
		if 0 <= p.Partition && int(p.Partition) < len(topic.Leaders) {
			topic.Leaders[p.Partition] = p.Leader
		}
	}
	return topic
}

// Refresh updates the leaders of a topic. It makes one attempt. The error may be ErrTopicDeleted.
func (c *Client) Refresh(ctx context.Context, topic *Topic) error {
	now, err := c.describeTopicOnce(ctx, topic.Name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		if err := contexts.Sleep(ctx, metadataLag); err != nil {
			return err
		}
		now, err = c.describeTopicOnce(ctx, topic.Name)
	}

	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition), err == nil && now.ID != topic.ID:
		return permanentError{ErrTopicDeleted}
	case err != nil:
		return err
	}

	c.hasConnected.Store(true)
	copy(topic.Leaders, now.Leaders)
	return nil
}
