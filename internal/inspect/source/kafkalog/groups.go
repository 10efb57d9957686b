package kafkalog

import (
	"context"
	"math"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

// The index of many proxies is too large to read, so LoggedGroups reads one fetch at each of so many places in a
// partition.
const heartbeatSamples, spanSamples = 64, 4

// LoggedGroups returns the given groups that the index names, at any time within its retention. In a large index, it
// can miss a group whose proxies ran only briefly.
func (t *Topic) LoggedGroups(ctx context.Context, candidates []string) ([]string, error) {
	index, err := t.takeSnapshot(ctx, t.Name+audittopic.IndexSuffix)
	if err != nil {
		return nil, err
	}

	logged := map[string]bool{}
	isUnseen := func(group string) bool { return !logged[group] }
	heartbeats := audittopic.HeartbeatPartition(index.partitionCount())
	for p := heartbeats; p < index.partitionCount(); p++ {
		samples := int64(spanSamples)
		if p == heartbeats {
			samples = heartbeatSamples
		}

		stride := (index.end[p]-index.start[p])/samples + 1
		for offset := index.start[p]; offset < index.end[p] && slices.ContainsFunc(candidates, isUnseen); {
			next, err := t.collectGroupsFromFetch(ctx, t.newCursor(index, p, offset, math.MaxInt64), logged)
			if err != nil {
				return nil, err
			}
			offset = max(next, offset+stride)
		}
	}

	return slices.DeleteFunc(slices.Clone(candidates), isUnseen), nil
}

// collectGroupsFromFetch adds the groups in one fetch, and returns the offset after it.
func (t *Topic) collectGroupsFromFetch(ctx context.Context, c *cursor, logged map[string]bool) (next int64, err error) {
	if _, err := c.peek(ctx); err != nil {
		return 0, err
	}

	var skipped Skipped
	for _, r := range c.records {
		entry := skipped.decodeIndexEntry(r)
		for _, group := range entry.Groups {
			logged[group] = true
		}
		if entry.Span != nil {
			logged[entry.Span.Group] = true
		}
	}

	return c.next, nil
}
