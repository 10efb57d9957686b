package kafkalog

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

const fetchBytes = kafkaread.DefaultMaxBytes

// cursor reads a range of one partition record by record, and counts the progress of its topic.
type cursor struct {
	topic      *Topic
	snapshot   *snapshot
	partition  int32
	next, end  int64
	maxBytes   int32 // limit for one fetch
	unreadable int   // batches; each counts as one record that is no line
	expired    int64 // offsets that the broker removed before they were read
	records    []*kgo.Record

	reader *kafkaread.Cursor // nil before the first fetch
}

// newCursor returns a cursor for the offsets from first up to, but without, end.
func (t *Topic) newCursor(snap *snapshot, partition int32, first, end int64) *cursor {
	c := &cursor{topic: t, snapshot: snap, partition: partition, maxBytes: fetchBytes}
	if 0 <= partition && partition < snap.partitionCount() {
		c.next = max(first, snap.start[partition])
		c.end = min(end, snap.end[partition])
		c.end = max(c.end, c.next)
	}
	t.Total.Add(c.end - c.next)
	return c
}

// peek returns the next record, or nil at the end.
func (c *cursor) peek(ctx context.Context) (*kgo.Record, error) {
	if len(c.records) == 0 && c.next < c.end {
		if err := c.fetchRecords(ctx); err != nil {
			return nil, audittopic.Explain(err, "Read", c.snapshot.name)
		}
	}
	if len(c.records) == 0 {
		return nil, nil
	}
	return c.records[0], nil
}

func (c *cursor) forEachRecord(ctx context.Context, visit func(*kgo.Record)) error {
	for {
		r, err := c.peek(ctx)
		if r == nil {
			return err
		}
		visit(r)
		c.records = c.records[1:]
	}
}

func (c *cursor) fetchRecords(ctx context.Context) (err error) {
	if c.reader == nil {
		c.reader = c.topic.reader.Cursor(c.snapshot.asReadTopic(), c.partition, c.next, c.end)
		c.reader.MaxBytes = c.maxBytes
		c.reader.SkipUnreadable = true
	}

	c.records, err = c.reader.Read(ctx)
	c.topic.Done.Add(c.reader.Next - c.next)
	c.next = c.reader.Next
	c.end = c.reader.End
	c.unreadable = c.reader.Unreadable
	c.expired = c.reader.Expired
	return err
}
