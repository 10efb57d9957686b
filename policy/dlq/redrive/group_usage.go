package redrive

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// This file asks the brokers which groups read a topic.

type groupTopic struct{ group, topic string }

// groupUsage is what the brokers say about the topics of their groups.
type groupUsage struct {
	assigned   map[groupTopic]bool
	subscribed map[groupTopic]bool  // or assigned
	offsets    map[groupTopic]int32 // the number of partitions with a committed offset or a start offset
	isSettled  map[string]bool      // by group: it has members, and subscribed has all their topics
}

// readGroupUsage looks for the start offsets of share groups only in the topics of partitionCounts. After an error, the
// result has what the brokers did say.
func readGroupUsage(
	ctx context.Context,
	client *kafkaread.Client,
	groups kadm.ListedGroups,
	partitionCounts map[string]int32,
) (u *groupUsage, failed error) {
	u = &groupUsage{
		assigned:   map[groupTopic]bool{},
		subscribed: map[groupTopic]bool{},
		offsets:    map[groupTopic]int32{},
		isSettled:  map[string]bool{},
	}

	byType := map[string][]string{}
	for name, g := range groups {
		kind := strings.ToLower(g.GroupType)
		byType[kind] = append(byType[kind], name)
		if kind != "share" {
			byType["committing"] = append(byType["committing"], name)
		}
	}

	if names := byType["share"]; len(names) > 0 {
		failed = u.addMembers(ctx, client, &kmsg.ShareGroupDescribeRequest{GroupIDs: names})
		failed = errors.Join(failed, u.addStartOffsets(ctx, client, names, partitionCounts))
	}

	admin := kadm.NewClient(client.Client)
	for name, g := range admin.FetchManyOffsets(ctx, byType["committing"]...) {
		failed = errors.Join(failed, g.Err)
		for topic, partitions := range g.Fetched {
			u.offsets[groupTopic{group: name, topic: topic}] = int32(len(partitions))
		}
	}

	if names := byType["classic"]; len(names) > 0 {
		described, err := admin.DescribeGroups(ctx, names...)
		failed = errors.Join(failed, err)
		u.addClassicMembers(described)
	}
	if names := byType["consumer"]; len(names) > 0 {
		failed = errors.Join(failed, u.addMembers(ctx, client, &kmsg.ConsumerGroupDescribeRequest{Groups: names}))
	}
	return u, failed
}

// isOutage reports whether any of some joined errors may pass. A missing permission must not hide it.
func isOutage(err error) bool {
	if joined, isJoined := err.(interface{ Unwrap() []error }); isJoined {
		return slices.ContainsFunc(joined.Unwrap(), isOutage)
	}
	if shards, isSharded := errors.AsType[*kadm.ShardErrors](err); isSharded {
		return slices.ContainsFunc(shards.Errs, func(shard kadm.ShardError) bool { return isOutage(shard.Err) })
	}
	_, isNetworkError := errors.AsType[net.Error](err)
	return kerr.IsRetriable(err) || kgo.IsRetryableBrokerErr(err) || isNetworkError
}

// readersByTopic returns the groups of each topic: those with members that read it, or with an offset that they may
// come back to.
func (u *groupUsage) readersByTopic() map[string][]string {
	readers := map[string][]string{}
	for at := range u.assigned {
		readers[at.topic] = append(readers[at.topic], at.group)
	}
	for at := range u.offsets {
		if !u.assigned[at] && !u.hasMovedOff(at.group, at.topic) {
			readers[at.topic] = append(readers[at.topic], at.group)
		}
	}
	return readers
}

func (u *groupUsage) movedOffByTopic() map[string][]string {
	groups := map[string][]string{}
	for at := range u.offsets {
		if u.hasMovedOff(at.group, at.topic) {
			addGroups(&groups, at.topic, []string{at.group})
		}
	}
	return groups
}

// hasMovedOff reports whether a group is busy, but only with other topics.
func (u *groupUsage) hasMovedOff(group, topic string) bool {
	return u.isSettled[group] && !u.subscribed[groupTopic{group: group, topic: topic}]
}

func (u *groupUsage) groupsWithOffset(topic string) (groups []string) {
	for at := range u.offsets {
		if at.topic == topic {
			groups = append(groups, at.group)
		}
	}
	return groups
}

func (u *groupUsage) addSubscriptions(group string, topics ...string) {
	for _, topic := range topics {
		u.subscribed[groupTopic{group: group, topic: topic}] = true
	}
}

func (u *groupUsage) addAssignment(group, topic string) {
	u.assigned[groupTopic{group: group, topic: topic}] = true
	u.addSubscriptions(group, topic)
}

func (u *groupUsage) addClassicMembers(groups kadm.DescribedGroups) {
	for name, g := range groups {
		// During a rebalance, the brokers leave out the members' topics. Other protocols do not name topics at all.
		u.isSettled[name] = g.State == "Stable" && g.ProtocolType == "consumer" && len(g.Members) > 0
		u.addSubscriptions(name, g.JoinTopics()...)
		for topic := range g.AssignedPartitions() {
			u.addAssignment(name, topic)
		}
	}
}

// addMembers adds the members of the share groups or consumer groups of a request. It does not use kadm, which drops all
// groups if one of them reads a topic that the user may not describe.
func (u *groupUsage) addMembers(ctx context.Context, client *kafkaread.Client, req kmsg.Request) (failed error) {
	recordError := func(code int16) {
		if code != kerr.GroupIDNotFound.Code { // it was deleted since the listing
			failed = errors.Join(failed, kerr.ErrorForCode(code))
		}
	}

	for _, shard := range client.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failed = errors.Join(failed, shard.Err)
			continue
		}

		switch resp := shard.Resp.(type) {
		case *kmsg.ShareGroupDescribeResponse:
			for _, g := range resp.Groups {
				recordError(g.ErrorCode)
				u.isSettled[g.GroupID] = len(g.Members) > 0
				for _, m := range g.Members {
					u.addSubscriptions(g.GroupID, m.SubscribedTopicNames...)
					for _, t := range m.Assignment.TopicPartitions {
						u.addAssignment(g.GroupID, t.Topic)
					}
				}
			}
		case *kmsg.ConsumerGroupDescribeResponse:
			for _, g := range resp.Groups {
				recordError(g.ErrorCode)
				// Only then do the assignments show the topics of a regular expression.
				u.isSettled[g.Group] = g.State == "Stable" && len(g.Members) > 0
				for _, m := range g.Members {
					u.addSubscriptions(g.Group, m.SubscribedTopics...)
					for _, t := range m.Assignment.TopicPartitions {
						u.addAssignment(g.Group, t.Topic)
					}
				}
			}
		}
	}
	return failed
}

// addStartOffsets adds the start offsets of share groups. It names the topics, because the broker needs seconds to
// calculate the lag in all of them.
func (u *groupUsage) addStartOffsets(
	ctx context.Context,
	client *kafkaread.Client,
	groups []string,
	partitionCounts map[string]int32,
) (failed error) {
	var topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	for name, partitions := range partitionCounts {
		t := kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: name}
		for p := range partitions {
			t.Partitions = append(t.Partitions, p)
		}
		topics = append(topics, t)
	}

	for chunk := range slices.Chunk(groups, sharelag.MaxGroupsPerRequest) {
		req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, name := range chunk {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name, Topics: topics})
		}
		resp, err := req.RequestWith(ctx, client)
		if err != nil {
			return errors.Join(failed, err)
		}

		for _, g := range resp.Groups {
			failed = errors.Join(failed, kerr.ErrorForCode(g.ErrorCode), u.addStartOffsetsOfGroup(g))
		}
	}
	return failed
}

func (u *groupUsage) addStartOffsetsOfGroup(g kmsg.DescribeShareGroupOffsetsResponseGroup) (outage error) {
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			switch err := kerr.ErrorForCode(p.ErrorCode); {
			case err == nil && p.StartOffset >= 0:
				u.offsets[groupTopic{group: g.GroupID, topic: t.Topic}]++
			case isCoordinatorError(err):
				outage = err
			}
		}
	}
	return outage
}

// isCoordinatorError reports whether a partition may have a start offset that the brokers cannot look up now.
func isCoordinatorError(err error) bool {
	return errors.Is(err, kerr.CoordinatorNotAvailable) || errors.Is(err, kerr.CoordinatorLoadInProgress) ||
		errors.Is(err, kerr.NotCoordinator) || errors.Is(err, kerr.RequestTimedOut)
}
