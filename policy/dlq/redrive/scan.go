package redrive

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

const (
	fetchBytes = 256 << 10 // small, because dead letters unpack to fifty times their size
	retryPause = 50 * time.Millisecond
)

var (
	errOpenTransaction = errors.New("a transaction is still open")
	decompressor       = kgo.DefaultDecompressor()
)

// cursor reads the committed records of one partition. Unlike a consumer, it knows its position also where offsets
// have no records, as after compaction or an aborted transaction.
type cursor struct {
	client *kgo.Client
	place
	next int64

	topicID [16]byte
	leader  *kgo.Broker // nil: not known
}

// scan calls each for the records before end. If an open transaction is in the way for longer than wait, the error is
// errOpenTransaction.
func (c *cursor) scan(ctx context.Context, end int64, wait time.Duration, each func(*kgo.Record) error) error {
	for advanced := time.Now(); c.next < end; {
		records, next, err := c.fetch(ctx)
		for _, r := range records {
			if r.Offset >= end {
				break
			}
			if err := each(r); err != nil {
				return err
			}
		}
		switch waited := time.Since(advanced); {
		case next > c.next:
			c.next, advanced = min(next, end), time.Now()
			continue
		case err == nil && waited > wait:
			return fmt.Errorf("read %s: %w", c.topic, errOpenTransaction)
		case err != nil && (waited > quiet || permanent(err)):
			return fmt.Errorf("read %s: %w", c.topic, err)
		case err != nil:
			c.leader = nil
		}
		if err := sleep(ctx, retryPause); err != nil {
			return err
		}
	}
	return nil
}

func permanent(err error) bool {
	coded, ok := errors.AsType[*kerr.Error](err)
	return ok && !coded.Retriable
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fetch returns some records, and the offset after them.
func (c *cursor) fetch(ctx context.Context) ([]*kgo.Record, int64, error) {
	if err := c.findLeader(ctx); err != nil {
		return nil, 0, err
	}
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = c.partition, c.next, fetchBytes
	q := kmsg.NewPtrFetchRequest()
	q.MaxBytes, q.SessionEpoch, q.IsolationLevel = fetchBytes, -1, 1
	q.Topics = []kmsg.FetchRequestTopic{{Topic: c.topic, TopicID: c.topicID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	answer, err := q.RequestWith(ctx, c.leader)
	if err != nil {
		return nil, 0, err
	}
	if len(answer.Topics) != 1 || len(answer.Topics[0].Partitions) != 1 { // as when a quota applies
		return nil, 0, errors.Join(errors.New("the broker sends no records"), kerr.ErrorForCode(answer.ErrorCode))
	}
	got := &answer.Topics[0].Partitions[0]
	read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: c.next, IsolationLevel: kgo.ReadCommitted(),
		Topic: c.topic, Partition: c.partition}, got, decompressor, nil)
	if errors.Is(read.Err, kerr.OffsetOutOfRange) { // retention has removed the records meanwhile
		if all, err := spans(ctx, c.client, []string{c.topic}, nil); err == nil && all[c.place] != nil {
			next = all[c.place].start
		}
	}
	return read.Records, next, read.Err
}

func (c *cursor) findLeader(ctx context.Context) error {
	if c.leader != nil {
		return nil
	}
	t, err := kafkaclient.Topic(ctx, c.client, c.topic)
	if err != nil {
		return err
	}
	for _, p := range t.Partitions {
		if p.Partition == c.partition && p.Leader >= 0 {
			c.topicID, c.leader = t.TopicID, c.client.Broker(int(p.Leader))
			return nil
		}
	}
	return kerr.LeaderNotAvailable
}

var errSpanEnded = errors.New("the span has ended")

// scan reads the rest of all spans, one partition after the other. each may end a span early with stop. progress is
// called now and then, and may be nil.
func (p positions) scan(ctx context.Context, client *kgo.Client, each func(*kgo.Record) error, progress func(done, total int64)) error {
	report := func() {
		if progress != nil {
			progress(p.done())
		}
	}
	for _, at := range p.sorted() {
		s := p[at]
		c := cursor{client: client, place: at, next: s.next}
		err := c.scan(ctx, s.end, quiet, func(r *kgo.Record) error {
			if r.Offset >= s.end {
				return errSpanEnded
			}
			if s.next = r.Offset; r.Offset%batch == 0 {
				report()
			}
			return each(r)
		})
		if err != nil && !errors.Is(err, errSpanEnded) {
			return err
		}
		s.next = max(s.next, s.end)
		report()
	}
	return nil
}
