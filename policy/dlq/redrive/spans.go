package redrive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
	deleted          int64 // offsets that the brokers have deleted before they were read
}

// partitionSpans has the position in each partition, and its end at the beginning of the run. Later records are not
// read.
type partitionSpans map[topicPartition]*span

// listSpans returns what a topic contains now. A topic that does not exist is an error.
func listSpans(ctx context.Context, client *kafkaread.Client, name string) (partitionSpans, error) {
	topic, err := client.Describe(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", name, err)
	}
	return listSpansOfTopic(ctx, client, topic)
}

func listSpansOfTopic(ctx context.Context, client *kafkaread.Client, topic *kafkaread.Topic) (partitionSpans, error) {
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
	all, err := listSpans(ctx, client, name)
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

// ofTopic returns the spans of one topic. They are not copied.
func (p partitionSpans) ofTopic(name string) partitionSpans {
	part := maps.Clone(p)
	maps.DeleteFunc(part, func(at topicPartition, _ *span) bool { return at.topic != name })
	return part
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

// widenTo makes the spans cover a record, which is behind those that they cover. all has its partition.
func (p partitionSpans) widenTo(record *kgo.Record, all partitionSpans) {
	at := topicPartition{topic: record.Topic, partition: record.Partition}
	if p[at] == nil {
		p[at] = &span{topic: all[at].topic, start: record.Offset, next: record.Offset}
	}
	p[at].end = record.Offset + 1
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

func (p partitionSpans) sortedPartitions() []topicPartition {
	return slices.SortedFunc(maps.Keys(p), func(a, b topicPartition) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
}

// maxRecordsPerRead is the largest number of records to read at a time.
const maxRecordsPerRead = 1000

// hasLostRecords reports whether the brokers have deleted offsets before they were read.
func (p partitionSpans) hasLostRecords() bool {
	for _, s := range p {
		if s.deleted > 0 {
			return true
		}
	}
	return false
}

// skipsPartOf reports whether a span begins later than in other spans of the same partitions.
func (p partitionSpans) skipsPartOf(all partitionSpans) bool {
	for at, s := range p {
		if s.start > all[at].start {
			return true
		}
	}
	return false
}
