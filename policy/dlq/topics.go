package dlq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

const (
	keyMaxMessage = "max.message.bytes"

	maxHeadersBytes     = 64 << 10 // bytes for the headers of a dead letter, with long names and a reason
	typicalHeadersBytes = 4 << 10  // bytes for the headers with ordinary names
	// brokers take no more by default (socket.request.max.bytes), so no source has a larger batch
	defaultMaxRequestBytes = 100 << 20

	unlimitedRetention = -1
	fallbackRetention  = 14 * 24 * time.Hour // for a cluster that refuses unlimitedRetention
)

// topicConfigCandidates returns the settings for a new topic, the best first. They leave nothing that can lose a dead
// letter to the broker's defaults. Older brokers and hosted clusters refuse some of them.
//
// The size does not follow the limit of the source topic, which limits compressed batches, can be raised at any time,
// and is not the only source of a shared dead-letter topic.
func (c *Config) topicConfigCandidates() []map[string]*string {
	if c.Create.Retention != 0 {
		return c.topicConfigsWithRetention(c.Create.Retention.Milliseconds())
	}
	return slices.Concat(c.topicConfigsWithRetention(unlimitedRetention),
		c.topicConfigsWithRetention(fallbackRetention.Milliseconds()))
}

func (c *Config) topicConfigsWithRetention(retentionMs int64) []map[string]*string {
	candidates := []map[string]*string{{"retention.ms": new(fmt.Sprint(retentionMs)), "cleanup.policy": new("delete")}}
	prefer := func(key string, value any) {
		next := maps.Clone(candidates[0])
		next[key] = new(fmt.Sprint(value))
		candidates = append([]map[string]*string{next}, candidates...)
	}

	maxBatchBytes := max(c.MaxRecord, defaultMaxRequestBytes) + maxHeadersBytes
	prefer("retention.bytes", -1)
	prefer(keyMaxMessage, 2<<20)
	prefer(keyMaxMessage, 8<<20)
	prefer(keyMaxMessage, 20<<20)
	prefer(keyMaxMessage, maxBatchBytes)
	prefer("segment.bytes", 1<<30) // a batch must fit into one segment
	prefer("unclean.leader.election.enable", false)
	prefer("message.timestamp.before.max.ms", int64(math.MaxInt64))
	prefer("max.decompressed.message.bytes", maxBatchBytes)
	return candidates
}

// newTopicSpec describes a dead-letter topic.
func (c *Config) newTopicSpec(name string) kafkaclient.NewTopic {
	return kafkaclient.NewTopic{
		Name:       name,
		Partitions: int32(c.Create.Partitions),
		Replicas:   int16(c.Create.Replication),
		Configs:    c.topicConfigCandidates(),
	}
}

func (p *Policy) createTopic(ctx context.Context, client *kgo.Client, name string) error {
	if _, err := kafkaclient.Topic(ctx, client, name); err == nil {
		return nil // any broker knows that, even while the controller is down
	}
	made, err := p.config.newTopicSpec(name).Create(ctx, client, false)
	if made.Fallback != "" {
		p.log.Warn().Str("topic", name).Msg(made.Fallback)
	}
	return err
}

// lossRisk is a setting of a dead-letter topic that can lose dead letters after they were written.
type lossRisk struct {
	problem, hint string
	severe        bool // it loses dead letters in normal operation
}

func (c *Config) findLossRisks(configs map[string]string) (risks []lossRisk) {
	cleanup := configs["cleanup.policy"]
	if strings.Contains(cleanup, "compact") {
		risks = append(risks, lossRisk{
			problem: "cleanup.policy=" + cleanup +
				" keeps only the last dead letter of each key, and refuses dead letters without a key",
			hint:   "set cleanup.policy=delete",
			severe: true,
		})
	}

	if configs["unclean.leader.election.enable"] == "true" {
		risks = append(risks, lossRisk{
			problem: "unclean.leader.election.enable=true can lose dead letters when a broker fails",
			hint:    "set it to false",
			severe:  false,
		})
	}
	if !strings.Contains(cleanup, "delete") {
		return risks
	}

	if n, err := strconv.ParseInt(configs["retention.bytes"], 10, 64); err == nil && n >= 0 {
		risks = append(risks, lossRisk{
			problem: fmt.Sprintf("retention.bytes=%d deletes dead letters before their time when many arrive", n),
			hint:    "set it to -1",
			severe:  false,
		})
	}

	ms, err := strconv.ParseInt(configs["retention.ms"], 10, 64)
	if err != nil || ms < 0 {
		return risks
	}

	if chosen := c.Create != nil && ms == c.Create.Retention.Milliseconds(); !chosen &&
		ms < (24*time.Hour).Milliseconds() {
		risks = append(risks, lossRisk{
			problem: fmt.Sprintf("retention.ms=%d deletes dead letters within a day", ms),
			hint:    "raise it",
			severe:  false,
		})
	}

	if c.OriginalTimestamp && configs["message.timestamp.type"] != "LogAppendTime" {
		risks = append(risks, lossRisk{
			problem: "with timestamp: original, the dead letter of a record that is older than retention.ms is deleted at once",
			hint:    "write timestamp: now, or set retention.ms=-1",
			severe:  false,
		})
	}
	return risks
}

// topicCheckInterval is how often the settings of a dead-letter topic are read while dead letters go there.
const topicCheckInterval = 5 * time.Minute

// warnOfTopicRisksAsync reports the risks of the topic that a dead letter went to, in the background.
func (p *Policy) warnOfTopicRisksAsync(r *letter.Record) {
	cluster := r.Cluster
	topic := r.Topic
	if !p.notices.Allow("settings of "+cluster+"@"+topic, topicCheckInterval) {
		return
	}

	p.tasks.Run(func() {
		ctx, cancel := kafkaclient.WithAttemptTimeout(p.tasks.Context(), p.senders[cluster].Client(), attemptTimeout)
		defer cancel()

		configs, err := kafkaclient.Configs(ctx, p.senders[cluster].Client(), kmsg.ConfigResourceTypeTopic, topic)
		if errors.Is(err, kerr.TopicAuthorizationFailed) {
			p.notices.Send(p.log.Warn().Str("topic", topic), 24*time.Hour,
				"dead-letter topic "+topic+
					": it is not known whether it keeps dead letters (allow DescribeConfigs on it)")
		}

		risks := p.config.findLossRisks(configs)
		if problem, hint := kafkaclient.ReplicaRisk(ctx, p.senders[cluster].Client(), topic, configs); problem != "" {
			risks = append(risks, lossRisk{problem: problem, hint: hint})
		}

		for _, r := range risks {
			p.notices.Send(p.log.Warn().Str("topic", topic), time.Hour,
				fmt.Sprintf("dead-letter topic %s: %s (%s)", topic, r.problem, r.hint))
		}
	})
}
