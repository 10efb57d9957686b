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

// configs returns the settings of topics. Those that cannot be read are missing.
func (k *checker) configs(ctx context.Context, topics ...string) map[string]map[string]string {
	all := map[string]map[string]string{}
	answers, _ := kadm.NewClient(k.client).DescribeTopicConfigs(ctx, topics...)
	for _, a := range answers {
		if a.Err == nil {
			all[a.Name] = map[string]string{}
			for _, c := range a.Configs {
				all[a.Name][c.Key] = c.MaybeValue()
			}
		}
	}
	return all
}

// sourceSizes reads how large the records of the source topics can be.
func (k *checker) sourceSizes(ctx context.Context, topics []kmsg.MetadataResponseTopic) {
	var names, large []string
	for i := range topics {
		t := &topics[i]
		isUserTopic := t.Topic != nil && !t.IsInternal && *t.Topic != history.Topic
		if isUserTopic && !k.config.isDeadLetterTopic(*t.Topic) {
			names = append(names, *t.Topic)
		}
	}
	k.sources = names
	k.sizes = map[string]int64{}
	for name, configs := range k.configs(ctx, names...) {
		k.sizes[name], _ = strconv.ParseInt(configs[keyMaxMessage], 10, 64)
		if k.sizes[name] > k.config.MaxRecord {
			large = append(large, name)
		}
	}
	if len(large) > 0 && !k.config.OmitPayload {
		k.note("max_record", "is below the "+keyMaxMessage+" of "+few(large)+", so the largest records cannot be kept")
	}
}

// keeps finds the settings with which existing dead-letter topics lose dead letters or their payload.
func (k *checker) keeps(ctx context.Context, key, template string, topics ...string) {
	all := k.configs(ctx, topics...)
	if unread := slices.DeleteFunc(slices.Clone(topics), func(name string) bool { return all[name] != nil }); len(unread) > 0 {
		k.note(key, few(unread)+": cleanup.policy and size not checked, because the settings cannot be read (allow DescribeConfigs)")
	}
	for _, topic := range slices.Sorted(slices.Values(topics)) {
		if err := kafkaclient.CheckAvailable(ctx, k.client, topic); err != nil {
			k.add(key, topic+": "+err.Error(), "")
		}
		if problem, hint := kafkaclient.ReplicaRisk(ctx, k.client, topic, all[topic]); problem != "" {
			k.note(key, topic+": "+problem+" ("+hint+")")
		}
		for _, r := range k.config.risks(all[topic]) {
			if r.severe {
				k.add(key, topic+": "+r.problem, r.hint)
			} else {
				k.note(key, topic+": "+r.problem+" ("+r.hint+")")
			}
		}
		source, need := k.largestSource(template, topic)
		for _, setting := range []string{keyMaxMessage, "segment.bytes", "max.decompressed.message.bytes"} {
			has, err := strconv.ParseInt(all[topic][setting], 10, 64)
			isTooSmall := err == nil && has < need+usualHeaders
			if isTooSmall && source != "" && !k.config.OmitPayload {
				k.note(key, fmt.Sprintf("%s: %s=%d is too small for the largest records of %s with their headers (set it to %d)",
					topic, setting, has, source, need+headerRoom))
			}
		}
	}
}

// largestSource returns the topic with the largest records among those that a template can send to a dead-letter topic.
func (k *checker) largestSource(template, topic string) (source string, size int64) {
	for name, n := range k.sizes {
		larger := n > size || n == size && name < source
		if larger && name != topic && matchesTemplate(strings.ReplaceAll(template, topicPlace, name), topic) {
			source = name
			size = n
		}
	}
	return source, size
}

func matchesTemplate(template, topic string) bool {
	return pattern.Pattern(strings.ReplaceAll(strings.ReplaceAll(template, topicPlace, "?*"), groupPlace, "?*")).Match(topic)
}

// history checks the permission for the history of redrives.
func (k *checker) history(ctx context.Context, key string) {
	t, err := kafkaclient.Topic(ctx, k.client, history.Topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) || err == nil && !kafkaclient.Permits(t, kmsg.ACLOperationWrite) {
		k.note(key, "this user does not write the history, which is optional, so a redrive also replays records that were accepted later")
	}
	if problem, hint := kafkaclient.ReplicaRisk(ctx, k.client, history.Topic, nil); problem != "" {
		k.note(key, history.Topic+": "+problem+" ("+hint+")")
	}
}
