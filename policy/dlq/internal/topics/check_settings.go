package topics

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// The placeholders in a template.
const topicPlaceholder, groupPlaceholder = "{topic}", "{group}"

// checkSourceBatchSizes reads how large the records of the source topics can be.
func (c *checker) checkSourceBatchSizes(ctx context.Context, topics []kmsg.MetadataResponseTopic) {
	var large []string
	c.sourceTopics = c.findSourceTopics(topics)
	c.maxBatchBytes = map[string]int64{}
	byTopic, _ := readSettings(ctx, c.client, c.sourceTopics...) // optional
	for name, settings := range byTopic {
		c.maxBatchBytes[name], _ = settings.number(keyMaxMessage)
		if c.maxBatchBytes[name] > c.plan.MaxRecord {
			large = append(large, name)
		}
	}

	if len(large) > 0 && !c.plan.OmitPayload {
		c.addNote("max_record",
			"is below the "+keyMaxMessage+" of "+abbreviateNames(large)+", so the largest records cannot be kept")
	}
}

// findSourceTopics returns the topics that would get a DLQ topic of their own, sorted.
func (c *checker) findSourceTopics(topics []kmsg.MetadataResponseTopic) (names []string) {
	isAuditTopic := findAuditTopics(topics)
	for i := range topics {
		if topics[i].Topic == nil || topics[i].IsInternal {
			continue
		}

		name := *topics[i].Topic
		_, isScheduled := dlqname.CutScheduled(name)
		isOwnTopic := name == history.Topic || isAuditTopic[name] || isScheduled
		if !isOwnTopic && !c.plan.IsDeadLetterTopic(name) && !c.plan.IsRetryTopic(name) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

// findAuditTopics returns the audit topics and their indexes. It knows them as pairs, because other proxies may write
// audit topics that this configuration does not name.
func findAuditTopics(topics []kmsg.MetadataResponseTopic) map[string]bool {
	exists := map[string]bool{}
	for i := range topics {
		if name := topics[i].Topic; name != nil {
			exists[*name] = true
		}
	}

	found := map[string]bool{}
	for name := range exists {
		if index := name + audittopic.IndexSuffix; exists[index] {
			found[name] = true
			found[index] = true
		}
	}
	return found
}

// checkTopicsForLossRisks finds the settings with which existing dead-letter topics lose dead letters or their payload.
func (c *checker) checkTopicsForLossRisks(ctx context.Context, key, template string, topics ...string) {
	byTopic, _ := readSettings(ctx, c.client, topics...) // the note names those that are missing
	if unread := slices.DeleteFunc(slices.Clone(topics), func(name string) bool {
		return byTopic[name].values != nil
	}); len(unread) > 0 {
		c.addNote(key, abbreviateNames(unread)+
			": cleanup.policy and size not checked, because the settings cannot be read (allow DescribeConfigs)")
	}

	for _, topic := range slices.Sorted(slices.Values(topics)) {
		if err := kafkaclient.CheckAvailable(ctx, c.client, topic); err != nil {
			c.addError(key, topic+": "+err.Error(), "")
		}
		settings := byTopic[topic]
		if problem, hint := kafkaclient.ReplicaRisk(ctx, c.client, topic, settings.values); problem != "" {
			c.addNote(key, topic+": "+problem+" ("+hint+")")
		}

		for _, r := range c.plan.findRisks(c.bootstrap, topic, settings) {
			if r.isSevere {
				c.addError(key, topic+": "+r.problem, r.hint)
			} else {
				c.addNote(key, topic+": "+r.problem+" ("+r.hint+")")
			}
		}

		source, sourceLimit := c.findSourceWithLargestRecords(template, topic)
		for _, setting := range []string{keyMaxMessage, "segment.bytes", "max.decompressed.message.bytes"} {
			limit, isKnown := settings.number(setting)
			isTooSmall := isKnown && limit < sourceLimit+typicalHeadersBytes
			if isTooSmall && source != "" && !c.plan.OmitPayload {
				c.addNote(key,
					fmt.Sprintf("%s: %s=%d is too small for the largest records of %s with their headers (set it to %d)",
						topic, setting, limit, source, sourceLimit+maxHeadersBytes))
			}
		}
	}
}

// findSourceWithLargestRecords returns the topic with the largest records among those that a template can send to a
// dead-letter topic.
func (c *checker) findSourceWithLargestRecords(template, topic string) (source string, size int64) {
	for name, n := range c.maxBatchBytes {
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

// checkHistoryTopic checks the replicas of the history of redrives.
func (c *checker) checkHistoryTopic(ctx context.Context, key string) {
	if problem, hint := kafkaclient.ReplicaRisk(ctx, c.client, history.Topic, nil); problem != "" {
		c.addNote(key, history.Topic+": "+problem+" ("+hint+")")
	}
}
