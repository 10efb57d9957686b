// Package sharelag asks a cluster how far share groups have come, and how many records wait for them. Traffic does not show that, so the audit log cannot tell. Start with Snapshot.
package sharelag

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Partition is what the broker says about a partition in one share group.
type Partition struct {
	Group string
	Topic string
	// TopicID has the form of the audit log. Compare it rather than the name, which another cluster may have, too.
	TopicID   string
	Partition int32
	// Start is the start offset: all records before it are settled. Brokers store it one acknowledgement late.
	Start int64
	// Lag is the number of offsets from Start on that are not settled, including those that members hold. It is nil if
	// the broker does not know it, or is older than Kafka 4.2.
	Lag *int64
	// Deleted counts the records that were deleted before the group had settled them. They are not in Lag.
	Deleted int64
	Log     *Log // nil if its leader has not responded
	// Waited is how long the oldest record of the lag has been in the partition, at least. Only Snapshot.AddWaits sets it.
	Waited time.Duration
}

// HasLag reports whether the brokers have reported the lag and the offsets of a partition, which may be nil.
func (p *Partition) HasLag() bool { return p != nil && p.Lag != nil && p.Log != nil }

// Passed returns the offset up to which the group has settled all records, if it went in order. Unlike Start, it includes
// the latest acknowledgement. It needs HasLag.
func (p *Partition) Passed() int64 { return max(p.Start, p.Log.End-*p.Lag-p.Deleted) }

// Read returns the partitions of groups, sorted by group, topic and number. It leaves out partitions without a start
// offset, and topics that the client may not describe. Brokers store no deliveries and no Renews, so a new group has
// no start offset until a delivery has ended.
//
// If some groups or partitions fail, Read returns all others together with the error. ctx should have a deadline,
// because the client tries again while a coordinator is missing.
func Read(ctx context.Context, client *kgo.Client, groups ...string) ([]Partition, error) {
	if len(groups) == 0 {
		return nil, nil
	}
	result := describeOffsets(ctx, client, groups)
	partitions := slices.DeleteFunc(result.partitions, func(p Partition) bool { return p.Start < 0 })
	addLogs(partitions, readLogs(ctx, client, partitions, time.Now(), nil))
	return partitions, result.err()
}

// offsetResults collects the responses of all coordinators.
type answers struct {
	partitions []Partition
	failures   map[string]error // the first of each group
}

func (a *answers) fail(group string, err error) {
	if a.failures == nil {
		a.failures = map[string]error{}
	}
	a.failures[group] = cmp.Or(a.failures[group], err)
}

func (a *answers) addShard(shard kgo.ResponseShard) {
	if shard.Err != nil {
		for _, group := range shard.Req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
			a.failGroup(group.GroupID, shard.Err)
		}
		return
	}
	for _, group := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		err := kerr.ErrorForCode(group.ErrorCode)
		if err != nil {
			a.failGroup(group.GroupID, err)
			continue
		}
		for _, topic := range group.Topics {
			a.addTopic(group.GroupID, topic)
		}
	}
}

func (a *answers) failGroup(group string, err error) {
	switch {
	case errors.Is(err, kerr.GroupIDNotFound): // it has no partitions
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		a.fail(group, fmt.Errorf("lag of group %q: %w (allow Describe on the group and its topics)", group, err))
	default:
		a.fail(group, fmt.Errorf("lag of group %q: %w", group, err))
	}
}

func (a *answers) addTopic(group string, topic kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	topicID := base64.RawURLEncoding.EncodeToString(topic.TopicID[:])
	for _, answer := range topic.Partitions {
		// With an error, the broker sends 0 as the start offset.
		err := kerr.ErrorForCode(answer.ErrorCode)
		if err != nil {
			a.fail(group, fmt.Errorf("lag of group %q in %s/%d: %w", group, topic.Topic, answer.Partition, err))
			answer.StartOffset = -1
		}
		partition := Partition{Group: group, Topic: topic.Topic, TopicID: topicID, Partition: answer.Partition, Start: answer.StartOffset}
		if answer.StartOffset >= 0 && answer.Lag >= 0 {
			partition.Lag = &answer.Lag
		}
		a.partitions = append(a.partitions, partition)
	}
}

// err returns one failure, because a cluster that is down fails all groups alike. It is the same one in each call.
func (a *answers) err() error {
	if len(a.failures) == 0 {
		return nil
	}
	first := a.failures[slices.Min(slices.Collect(maps.Keys(a.failures)))]
	if len(a.failures) == 1 {
		return first
	}
	return fmt.Errorf("%w; %d more failed", first, len(a.failures)-1)
}

// Groups returns the sorted names of the share groups that the client may describe, including those without members.
// If some brokers fail, it returns the groups of the others together with the error.
func Groups(ctx context.Context, client *kgo.Client) ([]string, error) {
	const shareType = "share"
	ctx, cancel := withTimeout(ctx, client, Timeout)
	defer cancel()
	request := kmsg.NewPtrListGroupsRequest()
	request.TypesFilter = []string{shareType}

	var names []string
	var failure error
	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			failure = cmp.Or(failure, shard.Err)
			continue
		}
		response := shard.Resp.(*kmsg.ListGroupsResponse)
		failure = cmp.Or(failure, kerr.ErrorForCode(response.ErrorCode))
		for _, group := range response.Groups {
			if group.GroupType == shareType { // a broker without share groups ignores the filter
				names = append(names, group.Group)
			}
		}
	}
	slices.Sort(names)
	if failure != nil {
		failure = fmt.Errorf("list the share groups: %w", failure)
	}
	return slices.Compact(names), failure
}
