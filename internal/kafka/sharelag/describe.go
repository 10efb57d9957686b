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

	"github.com/ackproxy/ackproxy/internal/util/panics"
)

// MaxGroupsPerRequest is for how many groups a coordinator is asked at a time. A broker reads their state through the
// queue in which it also writes acknowledgements, and goes on when the client has stopped waiting. A few requests for
// hundreds of groups stall all share groups.
const MaxGroupsPerRequest = 32

// describeShareGroupOffsets is Read with the partitions that have no start offset, and without their logs.
func describeShareGroupOffsets(ctx context.Context, client *kgo.Client, groups []string) *offsetResults {
	lists := splitGroupsByCoordinator(ctx, client, dedupeKeepingOrder(groups))
	shards := make([][]kgo.ResponseShard, len(lists))
	var wg sync.WaitGroup
	var relay panics.Relay
	for i, list := range lists {
		request := func() { shards[i] = requestOffsetsInChunks(ctx, client, list) }
		wg.Go(func() { relay.Catch(request) })
	}
	wg.Wait()
	relay.Repanic()

	result := &offsetResults{}
	for _, shard := range slices.Concat(shards...) {
		result.addShard(shard)
	}
	slices.SortFunc(result.partitions, func(a, b Partition) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Partition, b.Partition))
	})
	return result
}

// dedupeKeepingOrder keeps the order: if the time runs out, the caller's first groups have their responses.
func dedupeKeepingOrder(groups []string) (distinct []string) {
	seen := map[string]bool{}
	for _, group := range groups {
		if !seen[group] {
			seen[group] = true
			distinct = append(distinct, group)
		}
	}
	return distinct
}

// splitGroupsByCoordinator splits many groups, so that a coordinator which does not respond holds up only its own.
func splitGroupsByCoordinator(ctx context.Context, client *kgo.Client, groups []string) (lists [][]string) {
	if len(groups) <= MaxGroupsPerRequest {
		return [][]string{groups}
	}

	request := kmsg.NewPtrFindCoordinatorRequest()
	request.CoordinatorKeys = groups
	nodes := map[string]int32{}

	// the request for the offsets reports a failure
	if response, _ := request.RequestWith(ctx, client); response != nil {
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

// requestOffsetsInChunks asks for a few groups at a time. When a request gets no response, the remaining groups fail
// with it.
func requestOffsetsInChunks(ctx context.Context, client *kgo.Client, groups []string) (shards []kgo.ResponseShard) {
	var unanswered error
	for some := range slices.Chunk(groups, MaxGroupsPerRequest) {
		request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
		for _, group := range some {
			// Without a list of topics, the broker describes all that the group has.
			request.Groups = append(request.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group})
		}

		if unanswered != nil {
			shards = append(shards, kgo.ResponseShard{Req: request, Err: unanswered})
			continue
		}

		turn := client.RequestSharded(ctx, request)
		shards = append(shards, turn...)
		unanswered = errorIfNoGroupResponded(turn)
	}

	return shards
}

// errorIfNoGroupResponded returns nil if any group of a request has a response, or a refusal that is about itself.
func errorIfNoGroupResponded(shards []kgo.ResponseShard) (lastErr error) {
	var errs []error
	for _, shard := range shards {
		if shard.Err != nil {
			errs = append(errs, shard.Err)
			continue
		}
		for _, group := range shard.Resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
			errs = append(errs, kerr.ErrorForCode(group.ErrorCode))
		}
	}

	for _, err := range errs {
		if code, isCode := errors.AsType[*kerr.Error](err); err == nil || (isCode && !code.Retriable) {
			return nil
		}
		lastErr = err
	}
	return lastErr
}
