package kafkalog

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/audittopic"
)

// fetchBytes is small, because lines decompress to 10 to 30 times their size.
const fetchBytes = 128 << 10

var decompressor = kgo.DefaultDecompressor()

// cursor reads a range of one partition. It sends its own Fetch requests: a consumer would read ahead, and would not
// say that the rest of a range has only transaction markers.
type cursor struct {
	topic      *Topic
	of         *snapshot
	partition  int32
	next, end  int64
	maxBytes   int32 // of a fetch
	unreadable int   // batches
	records    []*kgo.Record
}

// cursor returns a cursor for the offsets from first up to, but without, end.
func (t *Topic) cursor(s *snapshot, partition int32, first, end int64) *cursor {
	c := &cursor{topic: t, of: s, partition: partition, maxBytes: fetchBytes}
	if 0 <= partition && partition < s.partitions() {
		c.next, c.end = max(first, s.start[partition]), min(end, s.end[partition])
		c.end = max(c.end, c.next)
	}
	t.Total.Add(c.end - c.next)
	return c
}

// peek returns the next record, or nil at the end.
func (c *cursor) peek(ctx context.Context) (*kgo.Record, error) {
	for len(c.records) == 0 && c.next < c.end {
		before := c.next
		if err := retry(ctx, c.fetch); err != nil {
			return nil, audittopic.Explain(fmt.Errorf("partition %d, offset %d: %w", c.partition, c.next, err), "Read", c.of.name)
		}
		c.topic.Done.Add(min(c.next, c.end) - before)
	}
	if len(c.records) == 0 || c.records[0].Offset >= c.end {
		c.records = nil
		return nil, nil
	}
	return c.records[0], nil
}

func (c *cursor) each(ctx context.Context, visit func(*kgo.Record)) error {
	for {
		r, err := c.peek(ctx)
		if r == nil {
			return err
		}
		visit(r)
		c.records = c.records[1:]
	}
}

func (c *cursor) fetch(ctx context.Context) error {
	p, err := c.request(ctx)
	if err != nil {
		if now, err := c.topic.snapshot(ctx, c.of.name); err == nil && now.id == c.of.id {
			copy(c.of.leaders, now.leaders)
			if start := now.start[c.partition]; start > c.next { // the records have expired meanwhile
				c.next = start
				return nil
			}
		}
		return err
	}
	read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: c.next, Topic: c.of.name, Partition: c.partition}, p, decompressor, nil)
	if b := p.RecordBatches; next <= c.next && read.Err != nil && len(b) >= 27 {
		// A batch that cannot be read counts as one record that is no line. Its header has its last offset.
		c.unreadable++
		read.Records = []*kgo.Record{{Topic: c.of.name, Partition: c.partition, Offset: c.next}}
		next = int64(binary.BigEndian.Uint64(b)) + int64(binary.BigEndian.Uint32(b[23:])) + 1
	}
	if next <= c.next {
		return errors.New("the broker sends no records")
	}
	c.records, c.next = read.Records, next
	return nil
}

func (c *cursor) request(ctx context.Context) (*kmsg.FetchResponseTopicPartition, error) {
	q, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = c.partition, c.next, c.maxBytes
	if c.end-c.next == 1 {
		p.PartitionMaxBytes = 1 // the broker sends one batch
	}
	q.MaxWaitMillis, q.MinBytes, q.MaxBytes = 500, 1, c.maxBytes
	q.Topics = []kmsg.FetchRequestTopic{{Topic: c.of.name, TopicID: c.of.id, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	answer, err := q.RequestWith(ctx, c.topic.client.Broker(int(c.of.leaders[c.partition])))
	switch {
	case err != nil:
		return nil, err
	case answer.ErrorCode != 0:
		return nil, kerr.ErrorForCode(answer.ErrorCode)
	case len(answer.Topics) != 1 || len(answer.Topics[0].Partitions) != 1:
		return nil, errors.New("the broker's answer lacks the partition")
	}
	got := &answer.Topics[0].Partitions[0]
	return got, kerr.ErrorForCode(got.ErrorCode)
}
