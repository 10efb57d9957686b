package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// This file checks that share groups can receive their retries.

const keyOffsetReset = "share.auto.offset.reset"

// shareGroup is what the brokers say about a group.
type shareGroup struct {
	name         string
	subscribed   []string       // empty if the group is stopped, or its members are hidden
	startOffsets map[string]int // by topic: the number of partitions with a start offset
}

// topics returns the topics that the group reads, or would go on reading.
func (g shareGroup) topics() []string {
	if len(g.subscribed) > 0 {
		return g.subscribed
	}
	return slices.Sorted(maps.Keys(g.startOffsets))
}

// findShareGroups returns the groups that the user may describe, sorted.
func (c *retryChecker) findShareGroups(ctx context.Context) (all []shareGroup) {
	listed, err := kadm.NewClient(c.client).ListGroupsByType(ctx, []string{"share"})
	if err != nil {
		c.addNote(c.retry.Key, "some groups not checked, because the brokers do not list them: "+notices.Cause(err))
	}

	for _, name := range listed.Groups() {
		group, err := c.describeShareGroup(ctx, name)
		if err == nil {
			all = append(all, group)
		} else if !errors.Is(err, kerr.GroupAuthorizationFailed) {
			c.addNote(c.retry.Key, english.Named("group", name)+" not checked: "+notices.Cause(err))
		}
	}
	return all
}

func (c *retryChecker) describeShareGroup(ctx context.Context, name string) (shareGroup, error) {
	group := shareGroup{name: name, startOffsets: map[string]int{}}

	// The brokers hide the members of a group that reads a hidden topic, such as a retry topic without its ACL. The start
	// offsets then name the other topics.
	membersRequest := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{name}}
	members, err := membersRequest.RequestWith(ctx, c.client)
	if err != nil {
		return group, err
	}
	for _, described := range members.Groups {
		for _, member := range described.Members {
			group.subscribed = append(group.subscribed, member.SubscribedTopicNames...)
		}
	}
	group.subscribed = slices.Compact(slices.Sorted(slices.Values(group.subscribed)))

	offsetsRequest := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: name}}}
	offsets, err := offsetsRequest.RequestWith(ctx, c.client)
	if err != nil {
		return group, err
	}
	for _, described := range offsets.Groups {
		if err := kerr.ErrorForCode(described.ErrorCode); err != nil {
			return group, err
		}
		for _, topic := range described.Topics {
			group.startOffsets[topic.Topic] = countStartOffsets(topic)
		}
	}
	return group, nil
}

func countStartOffsets(topic kmsg.DescribeShareGroupOffsetsResponseGroupTopic) (count int) {
	for _, partition := range topic.Partitions {
		if partition.ErrorCode == 0 && partition.StartOffset >= 0 {
			count++
		}
	}
	return count
}

// checkRetryTopicIsRead checks that a group subscribes to its retry topic, and would skip no job there.
func (c *retryChecker) checkRetryTopicIsRead(ctx context.Context, group shareGroup, route Route) (isRead bool) {
	if route.Target == route.SourceTopic {
		return true
	}

	named := english.Named("group", group.name)
	isSubscribed := slices.Contains(group.subscribed, route.Target)
	switch {
	case len(group.subscribed) == 0:
		c.addNote(route.Key, fmt.Sprintf("not checked whether %s subscribes to %s, because the user sees no member",
			named, route.Target))
	case !isSubscribed:
		c.addError(route.Key, fmt.Sprintf("%s reads %s, but does not subscribe to %s", named, route.SourceTopic, route.Target),
			"subscribe its consumers to both topics, or give the group a rule with retry: false")
	}

	earlierErrs := len(c.errs)
	c.checkStartOffsets(ctx, group, route)
	return isSubscribed && len(c.errs) == earlierErrs
}

func (c *retryChecker) checkStartOffsets(ctx context.Context, group shareGroup, route Route) {
	topic, err := kafkaclient.Topic(ctx, c.client, route.Target)
	if err == nil && group.startOffsets[route.Target] >= len(topic.Partitions) {
		return
	}

	named := english.Named("group", group.name)
	settings, err := kafkaclient.Configs(ctx, c.client, kmsg.ConfigResourceTypeGroupConfig, group.name)
	switch reset := settings[keyOffsetReset]; {
	case err != nil:
		c.addNote(route.Key, fmt.Sprintf("not checked whether %s has %s=earliest: %s", named, keyOffsetReset,
			notices.Cause(err)))
	case reset != "earliest":
		c.addError(route.Key, fmt.Sprintf("%s has no start offset in %s, so it can skip the jobs there", named, route.Target),
			"set "+keyOffsetReset+"=earliest for the group")
	}
}

// checkDeliveryLimit matters because a dead letter gets a round only if its delivery was surely the last one.
func (c *retryChecker) checkDeliveryLimit(ctx context.Context, route Route) {
	named := english.Named("group", route.Group)
	switch limit, err := groups.ReadDeliveryLimit(ctx, c.client, route.Group); {
	case limit > 0 || c.retry.ConfiguredLimit(route.Group) > 0:
	case err != nil:
		c.addError(route.Key, "the delivery limit of "+named+" cannot be read: "+notices.Cause(err), "")
	default:
		c.addError(route.Key, "the delivery limit of "+named+" is not known, so its released jobs are not retried",
			"allow DescribeConfigs on the group and the cluster, or set group.delivery_limit")
	}
}
