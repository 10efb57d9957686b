package kafkalog

import (
	"context"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// Readers leave out the partitions that have no working leader, and say so. Proxies write their events in order, so
// they wait for such a partition, and send neither later events nor heartbeats. Meanwhile, silence says nothing about a
// proxy.

// describeOfflinePartitions names the partitions that were left out of some snapshots, which may be nil. It returns ""
// if there are none.
func describeOfflinePartitions(snapshots ...*snapshot) string {
	var all []string
	for _, snap := range snapshots {
		if snap != nil && len(snap.offline) > 0 {
			all = append(all, snap.asReadTopic().Unread().Error())
		}
	}
	return strings.Join(all, ", and ")
}

// postponedBacklog is how far back a follower with Backlog begins in a partition that it could not read at its start.
const postponedBacklog = 15 * time.Minute

// postponeOfflinePartitions records the partitions whose old events could not be read.
func (f *follower) postponeOfflinePartitions(snap *snapshot) {
	f.postponed = snap.offline
	switch {
	case f.Select == nil:
		f.resumeAt = time.Now().Add(-postponedBacklog)
	case f.Select.Last < 0:
		f.resumeAt = f.Select.Since.Add(-clockMargin)
	default:
		f.resumeAt = time.Now()
	}
}

// refreshOfflinePartitions finds the partitions that cannot be read now, for which the consumer would wait without a
// word. It also begins to follow postponed ones that are back. index may be nil.
func (f *follower) refreshOfflinePartitions(ctx context.Context, log, index *kafkaread.Topic) error {
	var checked []*snapshot
	for _, topic := range []*kafkaread.Topic{log, index} {
		if topic == nil {
			continue
		}
		snap := newSnapshot(topic)
		if _, err := f.topic.listOffsets(ctx, snap, latest); err != nil {
			return err
		}
		checked = append(checked, snap)
	}

	if snap := checked[0]; len(f.postponed) > 0 {
		startOffsets, err := f.topic.listOffsets(ctx, snap, max(f.resumeAt.UnixMilli(), 0))
		if err != nil {
			return err
		}
		for p := range f.postponed {
			if snap.offline[p] == nil && p < snap.partitionCount() {
				f.next[p] = startOffsets[p]
				delete(f.postponed, p)
				f.closeConsumer()
			}
		}
	}

	before := f.offline
	f.offline = describeOfflinePartitions(checked...)
	switch {
	case f.offline == before:
	case f.offline == "":
		f.Warn("all partitions can be read again")
	default:
		f.Warn("events are missing for now: " + f.offline)
	}
	return nil
}
