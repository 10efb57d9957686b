package audittopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// extraIndexRetention is how much longer the index is kept than the log, because entries describe later lines.
const extraIndexRetention = 24 * time.Hour

// DefaultRetention is how long a new topic keeps its lines.
const DefaultRetention = 7 * 24 * time.Hour

// CheckName returns an error if Kafka would refuse the name of the log topic or of its index.
func CheckName(topic string) error {
	if !topicname.IsLegal(topic) || !topicname.IsLegal(topic+IndexSuffix) {
		return fmt.Errorf(
			"%.60q is not a valid topic name: it needs 1 to 243 letters, digits, dots, dashes or underscores", topic)
	}
	return nil
}

// Topics describes a log topic and its index. The fields after Name are for creating them; zero means the default.
type Topics struct {
	Name              string
	Partitions        int32
	ReplicationFactor int16
	Retention         time.Duration
}

// Explain adds the topic to an error, and the permission if one is missing.
func Explain(err error, operation, topic string) error {
	switch {
	case err == nil:
		return nil
	case kafkaclient.IsLoginError(err): // it is not about the topic
		return kafkaclient.WithoutDialPrefix(err)
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return fmt.Errorf("the user lacks the permission %s on the topic %s: %w", operation, topic, err)
	case operation == "Write":
		err = kafkaclient.ExplainProduce(err)
	}
	return fmt.Errorf("topic %s: %w", topic, err)
}

// describeOrCreateTopic describes a topic, and creates it first if it is missing.
func (t Topics) describeOrCreateTopic(
	ctx context.Context,
	client *kgo.Client,
	topic string,
	warn func(string),
) (*kmsg.MetadataResponseTopic, error) {
	var retry backoff.Backoff
	for created := false; ; created = true {
		found, err := kafkaclient.Topic(ctx, client, topic)
		if !errors.Is(err, kerr.UnknownTopicOrPartition) && !errors.Is(err, kerr.LeaderNotAvailable) {
			return found, Explain(err, "Write", topic)
		}
		if created {
			retry.Fail()
			err = retry.Wait(ctx) // brokers learn of a new topic a little later
		} else {
			err = t.createTopic(ctx, client, topic, false, warn)
		}

		if err != nil {
			return found, err
		}
	}
}

func (t Topics) createTopic(
	ctx context.Context,
	client *kgo.Client,
	topic string,
	validateOnly bool,
	warn func(string),
) error {
	partitions := cmp.Or(t.Partitions, 12)
	retention := cmp.Or(t.Retention, DefaultRetention)
	if topic != t.Name {
		partitions = partitions + 2
		retention = retention + extraIndexRetention
	}

	milliseconds := func(d time.Duration) []string { return []string{strconv.FormatInt(d.Milliseconds(), 10)} }
	settings := []kafkaclient.Setting{
		{Key: "cleanup.policy", Values: []string{"delete"}, IsRequired: true},
		{Key: "retention.ms", Values: milliseconds(retention), IsRequired: t.Retention != 0},
		{Key: "message.timestamp.type", Values: []string{"LogAppendTime"}},
		{Key: "segment.ms", Values: milliseconds(extraIndexRetention / 2)}, // Kafka expires whole segments
	}

	made, err := kafkaclient.NewTopic{
		Name:       topic,
		Partitions: partitions,
		Replicas:   t.ReplicationFactor,
		Settings:   settings,
	}.Create(ctx, client, validateOnly)
	if made.Fallback != "" {
		warn(made.Fallback)
	}
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
		return nil
	}

	return Explain(fmt.Errorf("it is missing and cannot be created: %w", err), "Create", topic)
}

// warnOfReplicaRisk warns of a topic that one broker's death would take.
func warnOfReplicaRisk(ctx context.Context, client *kgo.Client, topic string, warn func(string)) {
	// optional
	configs, _ := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeTopic, topic, "min.insync.replicas")
	if problem, hint := kafkaclient.ReplicaRisk(ctx, client, topic, configs); problem != "" {
		warn(fmt.Sprintf("the topic %s: %s (%s)", topic, problem, hint))
	}
}

// checkNotCompacted returns an error for a compacted topic, which would keep only the last line of each key. A user
// without DescribeConfigs cannot tell.
func checkNotCompacted(ctx context.Context, client *kgo.Client, topic string) error {
	configs, _ := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeTopic, topic, "cleanup.policy")
	if strings.Contains(configs["cleanup.policy"], "compact") {
		return fmt.Errorf("the topic %s is compacted, so Kafka would delete lines (set cleanup.policy=delete)", topic)
	}
	return nil
}

// checkMessageSize returns a problem if a topic would refuse a long line, and a note if it only needs small batches.
func checkMessageSize(ctx context.Context, client *kgo.Client, topic string) (problems, notes []string) {
	configs, _ := kafkaclient.Configs(ctx, client, kmsg.ConfigResourceTypeTopic, topic, "max.message.bytes")
	limit, err := strconv.Atoi(configs["max.message.bytes"])
	switch {
	case err != nil: // a user without DescribeConfigs cannot tell
	case limit < minBatchBytes:
		problems = append(problems,
			fmt.Sprintf("the topic %s has max.message.bytes=%d, so it may refuse audit events, which are then lost (set it to %d or more)",
				topic, limit, maxBatchBytes))
	case limit < maxBatchBytes:
		notes = append(notes,
			fmt.Sprintf("the topic %s has max.message.bytes=%d, so a backlog is sent slowly, in small batches (set it to %d or more)",
				topic, limit, maxBatchBytes))
	}

	return problems, notes
}

// Check returns what would keep a proxy from writing the topics, and what it could not check. It changes nothing.
func (t Topics) Check(ctx context.Context, client *kgo.Client) (problems, notes []string) {
	note := func(text string) { notes = append(notes, text) }
	for _, topic := range []string{t.Name, t.Name + IndexSuffix} {
		found, err := kafkaclient.Topic(ctx, client, topic)
		switch {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			err = t.createTopic(ctx, client, topic, true, note)
			if err == nil {
				notes = append(notes, "the topic "+topic+" will be created; Write can be checked only once it exists")
			}
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			err = Explain(err, "Write (and Create, if it is missing)", topic)
		case err != nil:
			return append(problems, err.Error()), notes
		case !kafkaclient.Permits(found, kmsg.ACLOperationWrite):
			err = Explain(kerr.TopicAuthorizationFailed, "Write", topic)
		default:
			err = checkNotCompacted(ctx, client, topic)
			warnOfReplicaRisk(ctx, client, topic, note)
			if err := kafkaclient.CheckAvailable(ctx, client, topic); err != nil {
				problems = append(problems, "the topic "+topic+": "+err.Error())
			}
			sizeProblems, sizeNotes := checkMessageSize(ctx, client, topic)
			problems = append(problems, sizeProblems...)
			notes = append(notes, sizeNotes...)
		}

		if err != nil {
			problems = append(problems, err.Error())
		}
	}

	return problems, notes
}
