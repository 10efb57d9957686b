package dlq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// describeTopicConfigs returns the settings of topics. Those that cannot be read are missing.
func (o *onlineChecker) describeTopicConfigs(ctx context.Context, topics ...string) map[string]map[string]string {
	byTopic := map[string]map[string]string{}
	results, _ := kadm.NewClient(o.client).DescribeTopicConfigs(ctx, topics...)
	for _, a := range results {
		if a.Err == nil {
			byTopic[a.Name] = map[string]string{}
			for _, c := range a.Configs {
				byTopic[a.Name][c.Key] = c.MaybeValue()
			}
		}
	}
	return byTopic
}

// checkSourceBatchSizes reads how large the records of the source topics can be.
func (o *onlineChecker) checkSourceBatchSizes(ctx context.Context, topics []kmsg.MetadataResponseTopic) {
	var names, large []string
	for i := range topics {
		t := &topics[i]
		isUserTopic := t.Topic != nil && !t.IsInternal && *t.Topic != history.Topic
		if isUserTopic && !o.config.isDeadLetterTopic(*t.Topic) {
			names = append(names, *t.Topic)
		}
	}

	o.sourceTopics = names
	o.maxBatchBytes = map[string]int64{}
	for name, configs := range o.describeTopicConfigs(ctx, names...) {
		o.maxBatchBytes[name], _ = strconv.ParseInt(configs[keyMaxMessage], 10, 64)
		if o.maxBatchBytes[name] > o.config.MaxRecord {
			large = append(large, name)
		}
	}

	if len(large) > 0 && !o.config.OmitPayload {
		o.addNote("max_record",
			"is below the "+keyMaxMessage+" of "+abbreviateNames(large)+", so the largest records cannot be kept")
	}
}

// checkTopicsForLossRisks finds the settings with which existing dead-letter topics lose dead letters or their payload.
func (o *onlineChecker) checkTopicsForLossRisks(ctx context.Context, key, template string, topics ...string) {
	configs := o.describeTopicConfigs(ctx, topics...)
	if unread := slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return configs[name] != nil
	}); len(unread) > 0 {
		o.addNote(key, abbreviateNames(unread)+
			": cleanup.policy and size not checked, because the settings cannot be read (allow DescribeConfigs)")
	}

	for _, topic := range slices.Sorted(slices.Values(topics)) {
		if err := kafkaclient.CheckAvailable(ctx, o.client, topic); err != nil {
			o.addError(key, topic+": "+err.Error(), "")
		}
		if problem, hint := kafkaclient.ReplicaRisk(ctx, o.client, topic, configs[topic]); problem != "" {
			o.addNote(key, topic+": "+problem+" ("+hint+")")
		}

		for _, r := range o.config.findLossRisks(configs[topic]) {
			if r.severe {
				o.addError(key, topic+": "+r.problem, r.hint)
			} else {
				o.addNote(key, topic+": "+r.problem+" ("+r.hint+")")
			}
		}

		source, sourceLimit := o.findSourceWithLargestRecords(template, topic)
		for _, setting := range []string{keyMaxMessage, "segment.bytes", "max.decompressed.message.bytes"} {
			limit, err := strconv.ParseInt(configs[topic][setting], 10, 64)
			isTooSmall := err == nil && limit < sourceLimit+typicalHeadersBytes
			if isTooSmall && source != "" && !o.config.OmitPayload {
				o.addNote(key,
					fmt.Sprintf("%s: %s=%d is too small for the largest records of %s with their headers (set it to %d)",
						topic, setting, limit, source, sourceLimit+maxHeadersBytes))
			}
		}
	}
}

// findSourceWithLargestRecords returns the topic with the largest records among those that a template can send to a
// dead-letter topic.
func (o *onlineChecker) findSourceWithLargestRecords(template, topic string) (source string, size int64) {
	for name, n := range o.maxBatchBytes {
		larger := n > size || (n == size && name < source)
		if larger && name != topic && matchesTemplate(strings.ReplaceAll(template, topicPlaceholder, name), topic) {
			source = name
			size = n
		}
	}
	return source, size
}

func matchesTemplate(template, topic string) bool {
	return pattern.Pattern(
		strings.ReplaceAll(strings.ReplaceAll(template, topicPlaceholder, "?*"), groupPlaceholder, "?*")).Match(topic)
}

// checkHistoryTopic checks the permission for the history of redrives.
func (o *onlineChecker) checkHistoryTopic(ctx context.Context, key string) {
	t, err := kafkaclient.Topic(ctx, o.client, history.Topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) ||
		(err == nil && !kafkaclient.Permits(t, kmsg.ACLOperationWrite)) {
		o.addNote(key,
			"this user does not write the history, which is optional, so a redrive also replays records that were accepted later")
	}
	if problem, hint := kafkaclient.ReplicaRisk(ctx, o.client, history.Topic, nil); problem != "" {
		o.addNote(key, history.Topic+": "+problem+" ("+hint+")")
	}
}
