// Package sharelag asks a cluster how far share groups have come, and how many records wait for them. Traffic does not
// show that, so the audit log cannot tell. Start with Snapshot.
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
	// Waited is how long the oldest record of the lag has been in the partition, at least. Only Snapshot.AddWaits sets
	// it.
	Waited time.Duration
}

// HasLag reports whether the brokers have reported the lag and the offsets of a partition, which may be nil.
func (p *Partition) HasLag() bool { return p != nil && p.Lag != nil && p.Log != nil }

// Passed returns the offset up to which the group has settled all records, if it went in order. Unlike Start, it
// includes the latest acknowledgement. Without HasLag, it is Start.
func (p *Partition) Passed() int64 {
	if !p.HasLag() {
		return p.Start
	}
	return max(p.Start, p.Log.End-*p.Lag-p.Deleted)
}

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
	result := describeShareGroupOffsets(ctx, client, groups)
	partitions := slices.DeleteFunc(result.partitions, func(p Partition) bool { return p.Start < 0 })
	attachLogsAndAdjustLag(partitions, queryPartitionLogs(ctx, client, partitions, time.Now(), nil))
	return partitions, result.summaryError()
}

// offsetResults collects the responses of all coordinators.
type offsetResults struct {
	partitions []Partition
	failures   map[string]error // the first of each group
}

func (r *offsetResults) keepFirstFailure(group string, err error) {
	if r.failures == nil {
		r.failures = map[string]error{}
	}
	r.failures[group] = cmp.Or(r.failures[group], err)
}

func (r *offsetResults) addShard(shard kgo.ResponseShard) {
	if shard.Err != nil {
		for _, group := range shard.Req.(*kmsg.DescribeShareGroupOffsetsRequest).Groups {
			r.recordGroupError(group.GroupID, shard.Err)
		}
		return
	}

	for _, group := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		err := kerr.ErrorForCode(group.ErrorCode)
		if err != nil {
			r.recordGroupError(group.GroupID, err)
			continue
		}
		for _, topic := range group.Topics {
			r.addTopic(group.GroupID, topic)
		}
	}
}

func (r *offsetResults) recordGroupError(group string, err error) {
	switch {
	case errors.Is(err, kerr.GroupIDNotFound): // it has no partitions
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		r.keepFirstFailure(group,
			fmt.Errorf("lag of group %q: %w (allow Describe on the group and its topics)", group, err))
	default:
		r.keepFirstFailure(group, fmt.Errorf("lag of group %q: %w", group, err))
	}
}

func (r *offsetResults) addTopic(group string, topic kmsg.DescribeShareGroupOffsetsResponseGroupTopic) {
	topicID := base64.RawURLEncoding.EncodeToString(topic.TopicID[:])
	for _, resp := range topic.Partitions {
		// With an error, the broker sends 0 as the start offset.
		err := kerr.ErrorForCode(resp.ErrorCode)
		if err != nil {
			r.keepFirstFailure(group,
				fmt.Errorf("lag of group %q in %s/%d: %w", group, topic.Topic, resp.Partition, err))
			resp.StartOffset = -1
		}

		partition := Partition{
			Group:     group,
			Topic:     topic.Topic,
			TopicID:   topicID,
			Partition: resp.Partition,
			Start:     resp.StartOffset,
		}

		if resp.StartOffset >= 0 && resp.Lag >= 0 {
			partition.Lag = &resp.Lag
		}
		r.partitions = append(r.partitions, partition)
	}
}

// summaryError returns one failure, because a cluster that is down fails all groups alike. It is the same one in each
// call.
func (r *offsetResults) summaryError() error {
	if len(r.failures) == 0 {
		return nil
	}
	first := r.failures[slices.Min(slices.Collect(maps.Keys(r.failures)))]
	if len(r.failures) == 1 {
		return first
	}
	return fmt.Errorf("%w; %d more failed", first, len(r.failures)-1)
}

// Groups returns the sorted names of the share groups that the client may describe, including those without members.
// If some brokers fail, it returns the groups of the others together with the error.
func Groups(ctx context.Context, client *kgo.Client) ([]string, error) {
	const shareType = "share"
	ctx, cancel := withQueryTimeout(ctx, client, Timeout)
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
