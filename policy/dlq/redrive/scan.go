package redrive

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
)

const fetchBytes = 256 << 10 // small, because dead letters unpack to fifty times their size

// newReadCommittedCursor returns a cursor for the committed records from first up to, but without, end.
func newReadCommittedCursor(
	client *kafkaread.Client,
	topic *kafkaread.Topic,
	partition int32,
	first, end int64,
) *kafkaread.Cursor {
	c := client.Cursor(topic, partition, first, end)
	c.MaxBytes = fetchBytes
	c.Committed = true
	c.TransactionWait = kafkaread.Timeout
	return c
}

// forEachRemainingRecord reads the rest of all spans, one partition after the other. progress is called now and then,
// and may be nil.
func (p partitionSpans) forEachRemainingRecord(
	ctx context.Context,
	client *kafkaread.Client,
	each func(*kgo.Record) error,
	progress func(done, total int64),
) error {
	report := func() {
		if progress != nil {
			progress(p.progress())
		}
	}

	for _, tp := range p.sortedPartitions() {
		s := p[tp]
		cursor := newReadCommittedCursor(client, s.topic, tp.partition, s.next, s.end)
		var eachErr error
		err := cursor.Each(ctx, func(r *kgo.Record) error {
			s.next = r.Offset
			if r.Offset%maxRecordsPerRead == 0 {
				report()
			}
			eachErr = each(r)
			return eachErr
		})
		s.deleted += cursor.Expired
		if err != nil {
			return cmp.Or(eachErr, fmt.Errorf("read %s: %w", tp.topic, err))
		}

		s.next = max(s.next, s.end)
		report()
	}

	return nil
}
