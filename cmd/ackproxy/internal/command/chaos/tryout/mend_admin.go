package tryout

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// mendedAdminKeys has the APIs that mendAdmin has a case for.
var mendedAdminKeys = []kmsg.Key{kmsg.CreateTopics, kmsg.DescribeTopicPartitions, kmsg.DescribeClientQuotas, kmsg.ConsumerGroupDescribe}

// mendAdmin fills in what the embedded broker leaves out of a response, and real brokers do not. Mostly that is an empty list
// in place of null.
func mendAdmin(frame []byte, asked api, topicName func(id [16]byte) string) []byte {
	answer := kmsg.ResponseForKey(asked.key)
	answer.SetVersion(asked.version)
	body := 8 // after size and correlation id
	if answer.IsFlexible() {
		body++ // and the header's tags
	}
	if answer.ReadFrom(frame[body:]) != nil {
		return frame
	}
	switch answer := answer.(type) {
	case *kmsg.CreateTopicsResponse:
		mendNewTopics(answer.Topics)
	case *kmsg.DescribeTopicPartitionsResponse:
		for _, topic := range answer.Topics {
			for i := range topic.Partitions {
				notNull(&topic.Partitions[i].EligibleLeaderReplicas)
				notNull(&topic.Partitions[i].LastKnownELR)
			}
		}
	case *kmsg.DescribeClientQuotasResponse:
		notNull(&answer.Entries)
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, group := range answer.Groups {
			for _, member := range group.Members {
				nameTopics(member.Assignment, topicName)
				nameTopics(member.TargetAssignment, topicName)
			}
		}
	}
	out := answer.AppendTo(slices.Clone(frame[:body]))
	codec.SetSize(out)
	return out
}

func mendNewTopics(topics []kmsg.CreateTopicsResponseTopic) {
	for i := range topics {
		notNull(&topics[i].Configs)
		for j := range topics[i].Configs {
			topics[i].Configs[j].Source = int8(kmsg.ConfigSourceDynamicTopicConfig) // it lists only the settings of the request
		}
	}
}

func nameTopics(assignment kmsg.Assignment, topicName func(id [16]byte) string) {
	for i, topic := range assignment.TopicPartitions {
		assignment.TopicPartitions[i].Topic = topicName(topic.TopicID)
	}
}

func notNull[T any](list *[]T) {
	if *list == nil {
		*list = []T{}
	}
}
