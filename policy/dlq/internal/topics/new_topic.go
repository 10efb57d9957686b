// Package topics looks after the topics that dead letters go to. A [Keeper] creates them and watches their settings
// while a policy runs. [Check] checks them, and the clusters, beforehand.
package topics

import (
	"math"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const (
	keyCleanup    = "cleanup.policy"
	keyRetention  = "retention.ms"
	keySegmentAge = "segment.ms"
	keyMaxMessage = "max.message.bytes"

	maxHeadersBytes     = 64 << 10 // bytes for the headers of a dead letter, with long names and a reason
	typicalHeadersBytes = 4 << 10  // bytes for the headers with ordinary names
	// brokers take no more by default (socket.request.max.bytes), so no source has a larger batch
	defaultMaxRequestBytes = 100 << 20

	day                = 24 * time.Hour
	unlimitedRetention = -1
	fallbackRetention  = 14 * day // for a cluster that refuses unlimitedRetention
)

// Config says what dead letters need of their topics.
type Config struct {
	Create            *Creation // nil: missing topics are not created
	MaxRecord         int64     // the largest dead letter, in bytes
	OriginalTimestamp bool      // dead letters have the timestamps of their records
}

// Creation has the user's choices for new topics.
type Creation struct {
	Partitions int32
	Replicas   int16         // as in kafkaclient.NewTopic
	Retention  time.Duration // 0: no limit
}

// retentionLimit returns the retention that the user has written, or 0.
func (c *Config) retentionLimit() time.Duration {
	if c.Create == nil {
		return 0
	}
	return c.Create.Retention
}

// segmentAge returns for how long a segment should take dead letters. Kafka deletes a segment only when its newest
// record has expired, so this is the margin by which a dead letter can outlast the retention. Without a limit, it is
// the margin of a limit that somebody sets later.
func (c *Config) segmentAge() time.Duration {
	if limit := c.retentionLimit(); limit != 0 {
		return min(limit/10, day)
	}
	return day
}

// newTopic describes a dead-letter topic. It leaves nothing that can lose a dead letter to the brokers' defaults.
//
// The size does not follow the limit of the source topic, which limits compressed batches, can be raised at any time,
// and is not the only source of a shared dead-letter topic.
func (c *Config) newTopic(name string) kafkaclient.NewTopic {
	retention := numericSetting(keyRetention, unlimitedRetention, fallbackRetention.Milliseconds())
	if limit := c.retentionLimit(); limit != 0 {
		retention = numericSetting(keyRetention, limit.Milliseconds())
		retention.IsRequired = true
	}

	// A hosted cluster may have a minimum.
	segmentAges := []int64{c.segmentAge().Milliseconds()}
	for _, longer := range []time.Duration{10 * time.Minute, time.Hour, 4 * time.Hour, day} {
		if longer > c.segmentAge() {
			segmentAges = append(segmentAges, longer.Milliseconds())
		}
	}

	maxBatchBytes := max(c.MaxRecord, defaultMaxRequestBytes) + maxHeadersBytes
	return kafkaclient.NewTopic{
		Name:       name,
		Partitions: c.Create.Partitions,
		Replicas:   c.Create.Replicas,
		Settings: []kafkaclient.Setting{
			{Key: keyCleanup, Values: []string{"delete"}, IsRequired: true},
			retention,
			numericSetting("retention.bytes", -1),
			numericSetting(keyMaxMessage, maxBatchBytes, 20<<20, 8<<20, 2<<20),
			numericSetting("segment.bytes", 1<<30), // a batch must fit into one segment
			{Key: "unclean.leader.election.enable", Values: []string{"false"}},
			numericSetting(keySegmentAge, segmentAges...),
			numericSetting("message.timestamp.before.max.ms", math.MaxInt64),
			numericSetting("max.decompressed.message.bytes", maxBatchBytes),
			// Any group may have this topic as the broker's own DLQ, now or later. Without the setting, the broker drops
			// the dead letters of that group.
			{Key: "errors.deadletterqueue.group.enable", Values: []string{"true"}, IsForRecentBrokers: true},
		},
	}
}

func numericSetting(key string, values ...int64) kafkaclient.Setting {
	setting := kafkaclient.Setting{Key: key}
	for _, value := range values {
		setting.Values = append(setting.Values, strconv.FormatInt(value, 10))
	}
	return setting
}
