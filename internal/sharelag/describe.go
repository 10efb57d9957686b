package sharelag

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupsAtOnce is for how many groups a coordinator is asked at a time. A broker reads their state through the queue in which
// it also writes acknowledgements, and goes on when the asker has given up. A few questions for hundreds of groups stall all share groups.
const groupsAtOnce = 32

// describeOffsets is Read with the partitions that have no start offset, and without their logs.
func describeOffsets(ctx context.Context, client *kgo.Client, groups []string) *answers {
	lists := byCoordinator(ctx, client, slices.Compact(slices.Sorted(slices.Values(groups))))
	shards := make([][]kgo.ResponseShard, len(lists))
	var asking sync.WaitGroup
	for i, list := range lists {
		asking.Go(func() { shards[i] = askInTurn(ctx, client, list) })
	}
	asking.Wait()

	result := &answers{}
	for _, shard := range slices.Concat(shards...) {
		result.addShard(shard)
	}
	slices.SortFunc(result.partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return result
}

// byCoordinator splits many groups, so that a coordinator which does not answer holds up only its own.
func byCoordinator(ctx context.Context, client *kgo.Client, groups []string) (lists [][]string) {
	if len(groups) <= groupsAtOnce {
		return [][]string{groups}
	}
	request := kmsg.NewPtrFindCoordinatorRequest()
	request.CoordinatorKeys = groups
	nodes := map[string]int32{}
	if response, _ := request.RequestWith(ctx, client); response != nil { // the question for the offsets reports a failure
		for _, c := range response.Coordinators {
			nodes[c.Key] = c.NodeID
		}
	}
	index := map[int32]int{}
	for _, group := range groups {
		i, known := index[nodes[group]]
		if !known {
			i = len(lists)
			index[nodes[group]] = i
			lists = append(lists, nil)
		}
		lists[i] = append(lists[i], group)
	}
	return lists
}

// askInTurn asks for a few groups at a time. When a question gets no answer, the remaining groups fail with it.
func askInTurn(ctx context.Context, client *kgo.Client, groups []string) (shards []kgo.ResponseShard) {
	var unanswered error
	for some := range slices.Chunk(groups, groupsAtOnce) {
		request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, group := range some {
			// Without a list of topics, the broker describes all that the group has.
			request.Groups = append(request.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group})
		}
		if unanswered != nil {
			shards = append(shards, kgo.ResponseShard{Req: request, Err: unanswered})
			continue
		}
		for _, shard := range client.RequestSharded(ctx, request) {
			shards = append(shards, shard)
			if _, refused := errors.AsType[*kerr.Error](shard.Err); !refused {
				unanswered = cmp.Or(unanswered, shard.Err)
			}
		}
	}
	return shards
}
