package saver

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/flow/startoffsets"
)

const (
	// configVersion is the version of DescribeConfigs that the proxy uses. All brokers with share groups have it.
	configVersion = 4
	resetKey      = "share.auto.offset.reset"
)

// Queries implements Broker with requests on the member's own connection, since the proxy has no credentials.
type Queries struct {
	Group string
	// TopicName returns "" for a topic whose name cannot be found.
	TopicName func(policy.PartitionID) string
	// Request returns the broker's response, or nil if there is none.
	Request func(kmsg.Request) kmsg.Response
}

// StartOffsets implements Broker. It needs no right that a consumer lacks. Any broker responds to a request that names
// its partitions: only the list of a group's partitions needs the group's coordinator.
func (q *Queries) StartOffsets(of []policy.PartitionID) (saved, unsaved []policy.PartitionID) {
	group := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: q.Group}
	for _, p := range of {
		name := q.TopicName(p)
		if name == "" {
			continue
		}

		if len(group.Topics) == 0 || group.Topics[len(group.Topics)-1].Topic != name {
			group.Topics = append(group.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: name})
		}
		topic := &group.Topics[len(group.Topics)-1]
		topic.Partitions = append(topic.Partitions, p.Index)
	}
	if len(group.Topics) == 0 {
		return nil, nil
	}

	resp, ok := q.Request(&kmsg.DescribeShareGroupOffsetsRequest{
		Version: startoffsets.Version,
		Groups:  []kmsg.DescribeShareGroupOffsetsRequestGroup{group},
	}).(*kmsg.DescribeShareGroupOffsetsResponse)
	if !ok || len(resp.Groups) != 1 || resp.Groups[0].ErrorCode != 0 {
		return nil, nil
	}

	for _, topic := range resp.Groups[0].Topics {
		for _, p := range topic.Partitions {
			id := policy.PartitionID{Topic: topic.TopicID, Index: p.Partition}
			switch {
			case p.ErrorCode != 0 || !slices.Contains(of, id):
			case p.StartOffset < 0:
				unsaved = append(unsaved, id)
			default:
				saved = append(saved, id)
			}
		}
	}
	return saved, unsaved
}

// StartsAtEarliest implements Broker. A group whose members may not read the setting has Kafka's default, for all that
// the proxy knows.
func (q *Queries) StartsAtEarliest() bool {
	resp, ok := q.Request(&kmsg.DescribeConfigsRequest{
		Version: configVersion,
		Resources: []kmsg.DescribeConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: q.Group,
			ConfigNames:  []string{resetKey},
		}},
	}).(*kmsg.DescribeConfigsResponse)
	if !ok || len(resp.Resources) != 1 {
		return false
	}

	return slices.ContainsFunc(resp.Resources[0].Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name == resetKey && c.Value != nil && strings.EqualFold(*c.Value, "earliest")
	})
}
