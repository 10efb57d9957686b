package fleet

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// topicLabels has the source topics of the retry topics in a report. A metric names the source topic, unless it has
// a partition.
type topicLabels map[groupTopic]string

type groupTopic struct{ group, topic string }

func newTopicLabels(topics []findings.Topic) (labels topicLabels) {
	for i := range topics {
		if t := &topics[i]; t.SourceTopic != "" {
			if labels == nil {
				labels = topicLabels{}
			}
			labels[groupTopic{group: t.Group, topic: t.Topic}] = t.SourceTopic
		}
	}
	return labels
}

// of returns the label for a topic that a group reads. It leaves an absent name empty.
func (l topicLabels) of(group, topic string) string {
	return optionalLabel(cmp.Or(l[groupTopic{group: group, topic: topic}], topic))
}

// joinRetryTopics returns the topics with their checks, of which a source topic has the worst of its own and its retry
// topic's.
func joinRetryTopics(topics []findings.Topic) []findings.Topic {
	isRetryTopic := func(t findings.Topic) bool { return t.SourceTopic != "" }
	if !slices.ContainsFunc(topics, isRetryTopic) {
		return topics
	}

	joined := slices.DeleteFunc(slices.Clone(topics), isRetryTopic)
	for _, retry := range topics {
		if !isRetryTopic(retry) {
			continue
		}

		isSource := func(t findings.Topic) bool { return t.Group == retry.Group && t.Topic == retry.SourceTopic }
		if at := slices.IndexFunc(joined, isSource); at >= 0 {
			joined[at].Checks = findings.WorstCheckResults([]findings.Topic{joined[at], retry})
		} else {
			joined = append(joined, findings.Topic{Group: retry.Group, Topic: retry.SourceTopic, Checks: retry.Checks})
		}
	}
	return joined
}
