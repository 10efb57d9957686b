package redrive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafkaread"
)

// target is a topic that records return to.
type target struct {
	name, id   string
	partitions int32
	maxBytes   int // of a batch
	compacted  bool
	keys       *keyVersions // nil: newer values do not matter
}

// target returns nil if the topic does not exist.
func (r *run) target(ctx context.Context, name string) (*target, error) {
	if t, known := r.targets[name]; known || name == "" || name == r.Topic || name == HistoryTopic || len(name) > maxTopicName {
		return t, nil
	}
	found, err := kafkaclient.Topic(ctx, r.client, name)
	if r.To == "" && (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InvalidTopicException)) {
		r.targets[name] = nil
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("look up topic %q: %w", name, err)
	}
	t := &target{name: name, id: codec.UUID(found.TopicID).String(), partitions: max(1, int32(len(found.Partitions))), maxBytes: largestBatch}
	configs, err := kafkaclient.Configs(ctx, r.client, kmsg.ConfigResourceTypeTopic, name)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		r.warn("if " + name + " is compacted, returned records can replace newer values: allow DescribeConfigs on that topic to prevent it")
	} else if err != nil {
		return nil, fmt.Errorf("look up topic %q: %w", name, err)
	}
	if n, err := strconv.Atoi(configs["max.message.bytes"]); err == nil {
		t.maxBytes = n
		r.batchBytes = min(r.batchBytes, n)
	}
	if t.compacted = strings.Contains(configs["cleanup.policy"], "compact"); t.compacted && !r.Overwrite {
		t.keys = newKeyVersions(t, strings.Contains(configs["cleanup.policy"], "delete"))
	}
	r.targets[name] = t
	return t, nil
}

// deletedTarget returns an error if a target of a selection was deleted after it was looked up. The errors of the producer
// do not tell if another topic has its name now.
func (r *run) deletedTarget(ctx context.Context, sel *selection) error {
	for name := range sel.counts.To {
		now, err := r.client.Describe(ctx, name)
		if IsTopicMissing(err) || err == nil && codec.UUID(now.ID).String() != r.targets[name].id {
			return fmt.Errorf("topic %s: %w", name, kafkaread.ErrTopicDeleted)
		}
	}
	return nil
}

// partition returns the partition that a record returns to.
func (t *target) partition(source int32) int32 { return max(source, 0) % t.partitions }

var compressor, _ = kgo.DefaultCompressor(kgo.ZstdCompression()) // fails only for an unknown codec

// refusal returns the error that the topic is sure to give for a record, or nil. To learn it by trying would abort a
// transaction, and share groups receive the records of aborted transactions by default.
func (t *target) refusal(r *kgo.Record) error {
	if t.compacted && r.Key == nil {
		return fmt.Errorf("a compacted topic needs a key: %w", kerr.InvalidRecord)
	}
	if len(r.Key)+len(r.Value) > t.maxBytes {
		if packed, _ := compressor.Compress(new(bytes.Buffer), bytes.Join([][]byte{r.Key, r.Value}, nil)); len(packed) > t.maxBytes {
			return kerr.MessageTooLarge
		}
	}
	return nil
}
