package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

// topicPartition identifies a partition.
type topicPartition struct {
	topic     string
	partition int32
}

// span is the part of a partition that is still to be read, from next up to but not including end.
type span struct {
	topic            *kafkaread.Topic
	start, next, end int64
	// offsets after a dead letter that is not old enough yet; they were before end until it was found
	tooYoung int64
}

// partitionSpans has the position in each partition, and its end at the beginning of the run. Later records are not
// read.
type partitionSpans map[topicPartition]*span

// listSpans returns what a topic contains now, starting from the committed offsets if there are any. A topic that does
// not exist is an error.
func listSpans(
	ctx context.Context,
	client *kafkaread.Client,
	name string,
	committed kadm.OffsetResponses,
) (partitionSpans, error) {
	topic, err := client.Describe(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", name, err)
	}
	return listSpansOfTopic(ctx, client, topic, committed)
}

func listSpansOfTopic(
	ctx context.Context,
	client *kafkaread.Client,
	topic *kafkaread.Topic,
	committed kadm.OffsetResponses,
) (partitionSpans, error) {
	name := topic.Name
	starts, err := client.Offsets(ctx, topic, kafkaread.Start)
	if err != nil {
		return nil, fmt.Errorf("list the first offsets of %s: %w", name, err)
	}

	ends, err := client.Offsets(ctx, topic, kafkaread.StableEnd)
	if err != nil {
		return nil, fmt.Errorf("list the last offsets of %s: %w", name, err)
	}

	all := make(partitionSpans)
	for p, first := range starts {
		if at, ok := committed.Lookup(name, int32(p)); ok {
			first = max(first, at.At)
		}
		all[topicPartition{topic: name, partition: int32(p)}] = &span{
			topic: topic,
			start: first,
			next:  first,
			end:   ends[p],
		}
	}

	return all, nil
}

// listSpansSince returns what a topic contains from a time on.
func listSpansSince(
	ctx context.Context,
	client *kafkaread.Client,
	name string,
	since time.Time,
) (partitionSpans, error) {
	all, err := listSpans(ctx, client, name, nil)
	if err != nil {
		return nil, err
	}

	firsts, err := client.Offsets(ctx, all.singleTopic(), max(since.UnixMilli(), 0))
	if err != nil {
		return nil, fmt.Errorf("list the offsets of %s by time: %w", name, err)
	}

	for tp, s := range all {
		s.next = min(max(s.next, firsts[tp.partition]), s.end)
	}
	return all, nil
}

// singleTopic returns the topic of the spans, which must all belong to one topic.
func (p partitionSpans) singleTopic() *kafkaread.Topic {
	for _, s := range p {
		return s.topic
	}
	return nil
}

// skipRemovedOffsets leaves out the offsets of a topic that the brokers have removed since the start, at either end.
func (p partitionSpans) skipRemovedOffsets(ctx context.Context, client *kafkaread.Client) error {
	topic := p.singleTopic()
	if err := client.Retry(ctx, func() error { return client.Refresh(ctx, topic) }); err != nil {
		return err
	}

	starts, err := client.Offsets(ctx, topic, kafkaread.Start)
	if err != nil {
		return err
	}

	ends, err := client.Offsets(ctx, topic, kafkaread.End)
	if err != nil {
		return err
	}

	for tp, s := range p {
		s.end = min(s.end, ends[tp.partition])
		s.next = max(s.next, min(starts[tp.partition], s.end))
	}
	return nil
}

// advancePast marks a record as read. It reports whether the record is new, within its span and no control record.
// After a rebalance, the consumer starts again at the committed offset, which a skipped dead letter may hold back.
func (p partitionSpans) advancePast(r *kgo.Record) (isDataInSpan bool) {
	s := p[topicPartition{topic: r.Topic, partition: r.Partition}]
	if s == nil { // the partition was created after the start
		return false
	}
	isNew := r.Offset >= s.next
	s.next = max(s.next, min(r.Offset+1, s.end))
	return isNew && s.start <= r.Offset && r.Offset < s.end && !r.Attrs.IsControl()
}

// capEndsAt leaves out the records that have arrived since an earlier reading of the same topic.
func (p partitionSpans) capEndsAt(earlier partitionSpans) {
	for tp, s := range p {
		if earlier[tp] == nil {
			s.end = s.start
		} else {
			s.end = min(s.end, earlier[tp].end)
		}
	}
}

// rewindBefore undoes advancePast for records that the run does not handle.
func (p partitionSpans) rewindBefore(records []*kgo.Record) {
	for _, r := range records {
		s := p[topicPartition{topic: r.Topic, partition: r.Partition}]
		s.next = min(s.next, r.Offset)
	}
}

// endSpanBefore ends the reading of a partition before a record, for this run.
func (p partitionSpans) endSpanBefore(r *kgo.Record) {
	if s := p[topicPartition{topic: r.Topic, partition: r.Partition}]; s != nil && s.next <= r.Offset &&
		r.Offset < s.end {
		s.tooYoung += s.end - r.Offset
		s.end = r.Offset
	}
}

// countTooYoung returns how many offsets endSpanBefore has excluded.
func (p partitionSpans) countTooYoung() (n int64) {
	for _, s := range p {
		n += s.tooYoung
	}
	return n
}

// capCommitOffsets changes a transaction so that it commits only the positions of records that were taken. The client
// would commit everything that it has polled, including records after the end. Without a history, it commits legacy
// positions.
func (p partitionSpans) capCommitOffsets(
	req *kmsg.TxnOffsetCommitRequest,
	withHistory bool,
	heldOffsets map[int32]int64,
) {
	for i := range req.Topics {
		t := &req.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(c kmsg.TxnOffsetCommitRequestTopicPartition) bool {
			return p[topicPartition{topic: t.Topic, partition: c.Partition}] == nil
		})
		for j := range t.Partitions {
			c := &t.Partitions[j]
			c.Offset = min(c.Offset, p[topicPartition{topic: t.Topic, partition: c.Partition}].next)
			if held, ok := heldOffsets[c.Partition]; ok {
				c.Offset = min(c.Offset, held)
			}
			if withHistory {
				c.Metadata = new(positionPrefix + strconv.Itoa(positionVersion))
			}
		}
	}

	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.TxnOffsetCommitRequestTopic) bool {
		return len(t.Partitions) == 0
	})
}

// isFullyRead reports whether everything was read.
func (p partitionSpans) isFullyRead() bool {
	for _, s := range p {
		if s.next < s.end {
			return false
		}
	}
	return true
}

// progress returns how many offsets were read, and how many there are in total.
func (p partitionSpans) progress() (done, total int64) {
	for _, s := range p {
		total += max(0, s.end-s.start)
		done += min(s.next, s.end) - min(s.start, s.end)
	}
	return done, total
}

func (p partitionSpans) clone() partitionSpans {
	c := make(partitionSpans, len(p))
	for tp, s := range p {
		one := *s
		c[tp] = &one
	}
	return c
}

func (p partitionSpans) copyInto(dst partitionSpans) {
	for tp, s := range p {
		*dst[tp] = *s
	}
}

func (p partitionSpans) sortedPartitions() []topicPartition {
	return slices.SortedFunc(maps.Keys(p), func(a, b topicPartition) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
}

// finishedPartitions returns the partitions that were read to their end.
func (p partitionSpans) finishedPartitions() map[string][]int32 {
	all := map[string][]int32{}
	for tp, s := range p {
		if s.next >= s.end {
			all[tp.topic] = append(all[tp.topic], tp.partition)
		}
	}
	return all
}

// maxFetches limits the memory for records that are read ahead, however many brokers there are.
const maxFetches = 3

// consumerOptions returns the options for reading committed records. Control records are included, because they also
// advance the position.
func (r *redriver) consumerOptions() []kgo.Opt {
	return append(r.client.FetchLimits(fetchBytes, maxFetches),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(500*time.Millisecond))
}

// maxRecordsPerRead is the largest number of records to read at a time.
const maxRecordsPerRead = 1000

// pollTimeout is how long the consumer may have nothing before the run checks whether its records still exist.
const pollTimeout = 3 * time.Second

// pollRecords returns the next records of the consumer. It returns none if the rest was removed. A quota or a slow link
// can keep the consumer waiting, so it waits long while the brokers respond to other requests.
func (r *redriver) pollRecords(
	ctx context.Context,
	session *kgo.GroupTransactSession,
	spans partitionSpans,
	maxRecords int,
) ([]*kgo.Record, error) {
	for startedAt := time.Now(); time.Since(startedAt) < kafkaread.QuotaTimeout; {
		pollCtx, cancel := context.WithTimeout(ctx, pollTimeout)
		fetches := session.PollRecords(pollCtx, maxRecords)
		cancel()

		if ctx.Err() != nil {
			return nil, ctx.Err()
		}

		for _, failed := range fetches.Errors() {
			if large, ok := errors.AsType[*kgo.ErrDecompressTooLarge](failed.Err); ok {
				return nil, fmt.Errorf(
					"the batch at %s/%d/%d is too large for the memory limit (run the command with more memory)",
					large.Topic, large.Partition, large.Offset)
			}
			_, truncated := errors.AsType[*kgo.ErrDataLoss](failed.Err) // the consumer goes on by itself
			if !truncated && !kerr.IsRetriable(failed.Err) && !errors.Is(failed.Err, context.DeadlineExceeded) {
				return nil, failed.Err
			}
		}

		if read := fetches.Records(); len(read) > 0 {
			return read, nil
		}
		if err := spans.skipRemovedOffsets(ctx, r.client); err != nil {
			return nil, fmt.Errorf("read %s: %w", r.Topic, err)
		}
		if spans.isFullyRead() {
			return nil, nil
		}
	}

	if r.client.Throttled() {
		return nil, kafkaread.ErrQuota
	}
	return nil, fmt.Errorf("the brokers sent nothing for %s", kafkaread.QuotaTimeout)
}
