package redrive

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/pace"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
)

// targetTopic is a topic that records are replayed to.
type targetTopic struct {
	name, id   string
	topic      *kafkaread.Topic
	isWritable bool
	pacers     map[string]*pace.Pacer // by group
	partitions int32
	maxBytes   int                    // maximum size of a batch; 0: not known
	probed     map[int32]requestSizes // by partition
	compacted  bool
	keys       *keyVersions // nil: newer values do not matter
}

// lookupTargetTopic returns nil if the topic does not exist.
func (r *redriver) lookupTargetTopic(ctx context.Context, name string) (*targetTopic, error) {
	isForbidden := name == "" || name == r.Topic || name == HistoryTopic || isScheduledTopic(name) || len(name) > topicname.MaxLen
	if t, known := r.targets[name]; known || isForbidden {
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

	t := &targetTopic{
		name:       name,
		id:         codec.UUID(found.TopicID).String(),
		topic:      kafkaread.TopicFromMetadata(name, found),
		isWritable: kafkaclient.Permits(found, kmsg.ACLOperationWrite),
		pacers:     map[string]*pace.Pacer{},
		partitions: max(1, int32(len(found.Partitions))),
	}

	t.probed = map[int32]requestSizes{}
	configs, err := kafkaclient.Configs(ctx, r.client, kmsg.ConfigResourceTypeTopic, name)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		r.warnOnce("if " + name +
			" is compacted, replayed records can replace newer values: allow DescribeConfigs on that topic to prevent it")
	} else if err != nil {
		return nil, fmt.Errorf("look up topic %q: %w", name, err)
	}

	if n, isKnown := topicBatchLimit(configs); isKnown {
		t.maxBytes = min(n, maxBatchBytes)
		r.batchBytes = min(r.batchBytes, n)
	}

	t.compacted = strings.Contains(configs["cleanup.policy"], "compact")
	if t.compacted && !r.Overwrite {
		t.keys = newKeyVersions(t, strings.Contains(configs["cleanup.policy"], "delete"))
	}

	r.targets[name] = t
	return t, nil
}

// topicBatchLimit returns the size of the largest batch that a topic with these settings accepts.
func topicBatchLimit(configs map[string]string) (bytes int, isKnown bool) {
	bytes, err := strconv.Atoi(configs["max.message.bytes"])
	if err != nil {
		return 0, false
	}
	if segment, err := strconv.Atoi(configs["segment.bytes"]); err == nil { // a batch must fit into one segment
		bytes = min(bytes, segment)
	}
	return bytes, true
}

// partitionForSource returns the partition that a record is replayed to.
func (t *targetTopic) partitionForSource(source int32) int32 { return max(source, 0) % t.partitions }

// requestSizes has the largest request that a leader has taken, and the smallest that it has not, in bytes. 0: none.
type requestSizes struct{ maxAccepted, minDropped int }

// probeBatchSizeAccepted reports whether a batch can reach a partition. One that cannot looks like an outage.
func (r *redriver) probeBatchSizeAccepted(
	ctx context.Context,
	t *targetTopic,
	partition int32,
	batchBytes int,
) (accepted bool, err error) {
	size := batchBytes + requestsize.Envelope
	known := t.probed[partition]
	switch {
	case batchBytes <= defaultMaxBytes || size <= known.maxAccepted:
		return true, nil
	case size > maxBatchBytes-requestsize.Envelope, known.minDropped > 0 && size >= known.minDropped:
		return false, nil
	}

	err = r.client.Retry(ctx, func() error {
		accepted, err = requestsize.Probe(ctx, r.client.Client, t.name, partition, size)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("check whether the broker of %s takes a request of %d bytes: %w", t.name, size, err)
	}

	if accepted {
		known.maxAccepted = size
	} else {
		known.minDropped = size
	}

	t.probed[partition] = known
	return accepted, nil
}
