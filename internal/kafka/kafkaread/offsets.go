package kafkaread

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The positions that Offsets takes instead of a time.
const (
	End       = -1   // after the last record
	Start     = -2   // the first record that has not expired
	StableEnd = -100 // the first record of an open transaction, or else End
)

// Offsets returns an offset for each partition. at is Start, End, StableEnd, or a time in milliseconds since 1970. For
// a time, the offset is the offset of the first record at or after it, or else the end. A partition that is left out
// has 0.
func (c *Client) Offsets(ctx context.Context, topic *Topic, at int64) (offsets []int64, err error) {
	// The ends come first, so that a record that arrives in between is not passed over.
	if at >= 0 {
		offsets, err = c.Offsets(ctx, topic, End)
		if err != nil {
			return nil, err
		}
	} else {
		offsets = make([]int64, len(topic.Leaders))
	}

	since := time.Now()
	err = c.Retry(ctx, func() (failure error) {
		failed := c.listOffsets(ctx, topic, at, offsets)
		if len(failed) == 0 {
			return nil
		}

		oldLeaders := slices.Clone(topic.Leaders)
		if err := c.Refresh(ctx, topic); err != nil {
			since = time.Now()
			return err
		}

		for _, p := range slices.Sorted(maps.Keys(failed)) {
			if !c.isRetriable(failed[p]) {
				return failed[p]
			}
			if topic.Leaders[p] != oldLeaders[p] || !topic.tryMarkOffline(p, since, failed[p]) {
				failure = cmp.Or(failure, fmt.Errorf("partition %d: %w", p, failed[p]))
			}
		}
		return failure
	})
	return offsets, err
}

// listOffsets asks each leader once, and sets the offsets that it gets. The client library would wait for all leaders.
func (c *Client) listOffsets(ctx context.Context, topic *Topic, at int64, offsets []int64) (failed map[int32]error) {
	var isolation int8
	if at == StableEnd {
		at = End
		isolation = 1
	}

	failed = map[int32]error{}
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
	for i, leader := range topic.Leaders {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = int32(i)
		p.Timestamp = at
		if topic.Offline[p.Partition] != nil {
			continue
		}
		failed[p.Partition] = kerr.LeaderNotAvailable // until a leader responds
		if leader >= 0 {
			byLeader[leader] = append(byLeader[leader], p)
		}
	}

	for leader, partitions := range byLeader {
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel = isolation
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic.Name, Partitions: partitions}}

		resp, err := req.RequestWith(ctx, c.Broker(int(leader)))
		if err != nil || len(resp.Topics) != 1 {
			for _, p := range partitions {
				failed[p.Partition] = cmp.Or(err, failed[p.Partition])
			}
			continue
		}

		for _, p := range resp.Topics[0].Partitions {
			if failed[p.Partition] == nil { // it was not asked for
				continue
			}
			failed[p.Partition] = kerr.ErrorForCode(p.ErrorCode)
			if p.ErrorCode == 0 && p.Offset >= 0 {
				offsets[p.Partition] = p.Offset
			}
		}
	}

	maps.DeleteFunc(failed, func(_ int32, err error) bool { return err == nil })
	return failed
}
