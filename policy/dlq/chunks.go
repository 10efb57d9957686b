package dlq

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// writeAllInChunks writes the dead letters of a request, at most max_letters at a time. A producer chooses how many
// records a batch has, so the memory must not grow with that number. All chunks share the deadlines.
func (w *writeJob) writeAllInChunks(produceCtx context.Context) {
	partitions := w.partitions
	waiting := make([][]*deadLetterItem, len(partitions))
	for i := range partitions {
		waiting[i] = partitions[i].items
		partitions[i].items = nil
	}

	for next := 0; next < len(partitions) && w.decisionCtx.Err() == nil; {
		first := next
		w.partitions = nil
		w.toSpool = nil

		for capacity := w.policy.config.MaxLetters; next < len(partitions) && capacity > 0; {
			p := partitionItems{partition: partitions[next].partition}
			p.items, waiting[next] = takeOffsetItems(waiting[next], capacity)
			w.partitions = append(w.partitions, p)
			capacity -= len(p.items)
			if len(waiting[next]) == 0 {
				next++
			}
		}

		produceCtx = w.produceAll(produceCtx)
		w.spoolUnproduced(w.decisionCtx)
		for i, p := range w.partitions {
			for _, it := range p.items {
				it.freeRecord()
				w.policy.rememberDeadLetter(w.sharePartition(&p), it, w.startedAt)
				partitions[first+i].appendOrMerge(it)
			}
		}
	}

	for i := range partitions {
		for _, it := range waiting[i] {
			it.err = cmp.Or(it.err, w.decisionCtx.Err())
			partitions[i].appendOrMerge(it)
		}
	}
	w.partitions = partitions
}

// takeOffsetItems takes up to n items from the start of some ranges. A pending range gives one for each offset.
func takeOffsetItems(ranges []*deadLetterItem, n int) (taken, rest []*deadLetterItem) {
	for len(ranges) > 0 && len(taken) < n {
		it := ranges[0]
		if it.extraOffsets == 0 || it.state != statePending {
			taken = append(taken, it)
			ranges = ranges[1:]
			continue
		}
		taken = append(taken, it.subrange(it.offset, it.offset))
		it.offset++
		it.extraOffsets--
	}

	return taken, ranges
}

func (it *deadLetterItem) lastOffset() int64 { return it.offset + it.extraOffsets }

// subrange returns an item for some offsets of a range whose writing has not started.
func (it *deadLetterItem) subrange(first, last int64) *deadLetterItem {
	return &deadLetterItem{
		offset:        first,
		extraOffsets:  last - first,
		ackType:       it.ackType,
		renewing:      it.renewing,
		deliveryCount: it.deliveryCount,
		lockExpiresAt: it.lockExpiresAt,
		acquiredAt:    it.acquiredAt,
	}
}

// appendOrMerge appends an item, or extends the last one if the verdict says the same about both.
func (p *partitionItems) appendOrMerge(it *deadLetterItem) {
	if n := len(p.items); n > 0 && it.canMergeInto(p.items[n-1]) {
		p.items[n-1].extraOffsets += it.extraOffsets + 1
		return
	}
	p.items = append(p.items, it)
}

func (it *deadLetterItem) canMergeInto(prev *deadLetterItem) bool {
	sameAck := it.ackType == prev.ackType && it.renewing == prev.renewing
	sameDelivery := sameAck && it.deliveryCount == prev.deliveryCount && it.acquiredAt.Equal(prev.acquiredAt)
	sameResult := it.state == prev.state && it.topic == prev.topic && it.noPayloadReason == prev.noPayloadReason
	sameError := (it.err == nil && prev.err == nil) || fmt.Sprint(it.err) == fmt.Sprint(prev.err)
	return it.offset == prev.lastOffset()+1 && sameDelivery && sameResult && sameError &&
		it.isFailedRound == prev.isFailedRound
}

func (w *writeJob) sharePartition(p *partitionItems) owed.Partition {
	return owed.Partition{
		Group:       w.group.Name,
		PartitionID: policy.PartitionID{Topic: p.partition.TopicID, Index: p.partition.Index},
	}
}
