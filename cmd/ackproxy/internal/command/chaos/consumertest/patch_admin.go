package consumertest

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

// patchedAdminKeys has the APIs that patchAdminResponse has a case for.
var patchedAdminKeys = []kmsg.Key{kmsg.CreateTopics, kmsg.DescribeTopicPartitions, kmsg.DescribeClientQuotas,
	kmsg.ConsumerGroupDescribe}

// patchAdminResponse fills in what the embedded broker leaves out of a response, and real brokers do not. Mostly that
// is an empty list in place of null.
func patchAdminResponse(frame []byte, request apiVersion, topicName func(id [16]byte) string) []byte {
	resp := kmsg.ResponseForKey(request.key)
	resp.SetVersion(request.version)
	body := 8 // after size and correlation id
	if resp.IsFlexible() {
		body++ // and the header's tags
	}
	if resp.ReadFrom(frame[body:]) != nil {
		return frame
	}

	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		patchCreatedTopicConfigs(resp.Topics)
	case *kmsg.DescribeTopicPartitionsResponse:
		for _, topic := range resp.Topics {
			for i := range topic.Partitions {
				replaceNilWithEmpty(&topic.Partitions[i].EligibleLeaderReplicas)
				replaceNilWithEmpty(&topic.Partitions[i].LastKnownELR)
			}
		}
	case *kmsg.DescribeClientQuotasResponse:
		replaceNilWithEmpty(&resp.Entries)
	case *kmsg.ConsumerGroupDescribeResponse:
		for _, group := range resp.Groups {
			for _, member := range group.Members {
				fillTopicNames(member.Assignment, topicName)
				fillTopicNames(member.TargetAssignment, topicName)
			}
		}
	}

	out := resp.AppendTo(slices.Clone(frame[:body]))
	codec.SetSize(out)
	return out
}

func patchCreatedTopicConfigs(topics []kmsg.CreateTopicsResponseTopic) {
	for i := range topics {
		replaceNilWithEmpty(&topics[i].Configs)
		for j := range topics[i].Configs {
			// it lists only the settings of the request
			topics[i].Configs[j].Source = int8(kmsg.ConfigSourceDynamicTopicConfig)
		}
	}
}

func fillTopicNames(assignment kmsg.Assignment, topicName func(id [16]byte) string) {
	for i, topic := range assignment.TopicPartitions {
		assignment.TopicPartitions[i].Topic = topicName(topic.TopicID)
	}
}

func replaceNilWithEmpty[T any](list *[]T) {
	if *list == nil {
		*list = []T{}
	}
}
