package kafkalog

import (
	"context"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// Readers leave out the partitions that have no working leader, and say so. Proxies write their events in order, so they
// wait for such a partition, and send neither later events nor heartbeats. Meanwhile, silence says nothing about a proxy.

// offline names the partitions that were left out of some snapshots, which may be nil. It returns "" if there are none.
func offline(snapshots ...*snapshot) string {
	var all []string
	for _, s := range snapshots {
		if s != nil && len(s.offline) > 0 {
			all = append(all, s.topic().Unread().Error())
		}
	}
	return strings.Join(all, ", and ")
}

// lateBacklog is how far back a follower with Backlog begins in a partition that it could not read at its start.
const lateBacklog = 15 * time.Minute

// postpone records the partitions whose old events could not be read.
func (f *follower) postpone(s *snapshot) {
	f.postponed = s.offline
	switch {
	case f.Select == nil:
		f.resumeAt = time.Now().Add(-lateBacklog)
	case f.Select.Last < 0:
		f.resumeAt = f.Select.Since.Add(-clockMargin)
	default:
		f.resumeAt = time.Now()
	}
}

// checkLeaders finds the partitions that cannot be read now, for which the consumer would wait without a word. It also begins
// to follow postponed ones that are back. index may be nil.
func (f *follower) checkLeaders(ctx context.Context, log, index *kafkaread.Topic) error {
	var checked []*snapshot
	for _, topic := range []*kafkaread.Topic{log, index} {
		if topic == nil {
			continue
		}
		s := snapshotOf(topic)
		if _, err := f.topic.offsets(ctx, s, latest); err != nil {
			return err
		}
		checked = append(checked, s)
	}
	if s := checked[0]; len(f.postponed) > 0 {
		first, err := f.topic.offsets(ctx, s, max(f.resumeAt.UnixMilli(), 0))
		if err != nil {
			return err
		}
		for p := range f.postponed {
			if s.offline[p] == nil && p < s.partitions() {
				f.next[p] = first[p]
				delete(f.postponed, p)
				f.closeConsumer()
			}
		}
	}

	before := f.offline
	f.offline = offline(checked...)
	switch {
	case f.offline == before:
	case f.offline == "":
		f.Warn("all partitions can be read again")
	default:
		f.Warn("events are missing for now: " + f.offline)
	}
	return nil
}
