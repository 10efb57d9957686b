package kafkalog

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

const (
	// maxNeighbours limits the records of the log that Neighbours reads in ranges, to about 6 MB.
	maxNeighbours = 60_000
	// maxInFlight is the highest share.partition.max.record.locks that brokers allow by default.
	maxInFlight = 4000
)

// logRange is a range of offsets in a partition of the log, with both ends.
type logRange struct {
	partition   int32
	first, last int64
}

// Neighbours calls visit with lines that show how far groups have come in the record's partition: their first line, and
// their latest ones. It may also visit lines of other groups and partitions.
func (f *Found) Neighbours(ctx context.Context, groups []string, visit func(line []byte)) error {
	s := f.search
	var ranges []logRange
	for _, group := range groups {
		spans := slices.DeleteFunc(slices.Clone(s.partitionSpans), func(span *audittopic.Span) bool {
			return span.Group != group || !s.topicIDs[span.TopicID]
		})
		ranges = append(ranges, chooseLogRangesNearOffset(spans, s.Offset, maxNeighbours/int64(len(groups)))...)
	}

	slices.SortFunc(ranges, func(a, b logRange) int { return cmp.Compare(a.first, b.first) })
	lines := newDeduplicator()
	done := map[int32]int64{}
	for _, r := range ranges {
		c := s.topic.newCursor(s.log, r.partition, max(r.first, done[r.partition]), r.last+1)
		done[r.partition] = max(done[r.partition], r.last+1)
		err := c.forEachRecord(ctx, func(record *kgo.Record) {
			if line := lines.eventIfNew(record); line != nil {
				visit(line)
			}
		})
		if err != nil {
			return err
		}
	}

	return nil
}

// chooseLogRangesNearOffset chooses what to read of one group's spans, which are in the order of their writing.
func chooseLogRangesNearOffset(spans []*audittopic.Span, offset, budget int64) (ranges []logRange) {
	if len(spans) == 0 {
		return nil
	}

	firstLine := func(s *audittopic.Span) logRange {
		return logRange{
			partition: s.LogPartition,
			first:     s.First,
			last:      s.First,
		}
	}

	ranges = append(ranges, firstLine(spans[0]))
	newest := spans[len(spans)-1]
	if newest.Low > offset+maxInFlight { // the group is far beyond the record, and what it does now does not matter
		return append(ranges, firstLine(newest))
	}

	// Several proxies write spans for the same part of the log, so only what lies before the last choice costs more.
	chosenFrom := newest.Last + 1
	for _, span := range slices.Backward(spans) {
		if span.High < newest.Low-maxInFlight {
			continue
		}
		budget -= max(min(span.Last+1, chosenFrom)-span.First, 0)
		if budget < 0 && span != newest {
			break
		}
		chosenFrom = min(chosenFrom, span.First)
		ranges = append(ranges, logRange{partition: span.LogPartition, first: span.First, last: span.Last})
	}

	return ranges
}
