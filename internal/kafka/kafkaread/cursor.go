package kafkaread

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

var (
	// ErrOpenTransaction means that a transaction has kept a cursor from committed records for too long.
	ErrOpenTransaction = errors.New("a transaction is still open")
	// ErrQuota means that a broker has sent nothing but delays for QuotaTimeout.
	ErrQuota = errors.New("a quota lets no records through (raise consumer_byte_rate of this user or client id: ten seconds of it must hold the largest batch)")

	errNoRecords = errors.New("the broker sends no records")
)

const (
	// DefaultMaxBytes is small, because audit events and dead letters decompress to 10 to 50 times their size.
	DefaultMaxBytes = 128 << 10
	// minFetchBytes is how far a quota can shrink a fetch. A broker sends the first batch even if it is larger.
	minFetchBytes = 8 << 10
)

// Cursor reads a range of one partition. It sends its own Fetch requests. A consumer would read ahead, and would not
// say that the rest of a range has no records, as after compaction or an aborted transaction.
type Cursor struct {
	// Next is the first offset that is not read yet, and End the first that is not wanted. Read lowers End if the log
	// was truncated.
	Next, End int64
	MaxBytes  int32 // the limit for one fetch

	// Committed leaves out aborted transactions, and waits up to TransactionWait for an open one.
	Committed       bool
	TransactionWait time.Duration
	// SkipUnreadable turns a batch that cannot be decoded into one empty record. Otherwise it is an error.
	SkipUnreadable bool

	Unreadable int   // counts such batches
	Expired    int64 // counts the offsets that the broker removed before they were read

	client          *Client
	topic           *Topic
	partition       int32
	reducedMaxBytes int32       // replaces MaxBytes after a quota has refused a fetch; 0: none has
	failingSince    time.Time   // since when only this partition has failed; zero: it has not
	large           *largeBatch // may be nil
}

// Cursor returns a cursor for the offsets from first up to, but without, end.
func (c *Client) Cursor(topic *Topic, partition int32, first, end int64) *Cursor {
	return &Cursor{Next: first, End: end, MaxBytes: DefaultMaxBytes, client: c, topic: topic, partition: partition}
}

// Read returns the next records, without transaction markers. It returns none only at the end of the range.
func (c *Cursor) Read(ctx context.Context) ([]*kgo.Record, error) {
	lastProgress := time.Now()
	for c.Next < c.End {
		before := c.Next
		records, err := c.fetchOnce(ctx)
		switch {
		case len(records) > 0:
			return records, nil
		case c.Next > before || c.Next >= c.End:
			lastProgress = time.Now()
			continue
		case errors.Is(err, ErrOpenTransaction):
			if time.Since(lastProgress) > c.TransactionWait {
				return nil, err
			}
		case !c.client.isRetriable(err) || c.client.hasStalledSince(lastProgress):
			return nil, fmt.Errorf("partition %d, offset %d: %w", c.partition, c.Next, err)
		}

		if err := contexts.Sleep(ctx, retryPause); err != nil {
			return nil, err
		}
	}

	return nil, nil
}

// Each calls visit for the remaining records, until it returns an error.
func (c *Cursor) Each(ctx context.Context, visit func(*kgo.Record) error) error {
	for {
		records, err := c.Read(ctx)
		if len(records) == 0 {
			return err
		}
		for _, r := range records {
			if err := visit(r); err != nil {
				return err
			}
		}
	}
}

// fetchOnce makes one attempt. If it fails, it prepares the next.
func (c *Cursor) fetchOnce(ctx context.Context) ([]*kgo.Record, error) {
	if c.topic.Offline[c.partition] != nil {
		c.End = c.Next
		return nil, nil
	}
	if c.large != nil && c.large.Has(c.Next) {
		return c.decodeAndAdvance(c.large.resp)
	}

	c.large = nil
	since := cmp.Or(c.failingSince, time.Now())
	c.failingSince = time.Time{}

	resp, err := c.sendFetchRequest(ctx)
	switch {
	case errors.Is(err, ErrQuota):
		// A broker drops the whole response if it would exceed the quota. So a smaller one passes sooner.
		c.reducedMaxBytes = max(c.nextFetchSize()/2, minFetchBytes)
		return nil, err
	case errors.Is(err, kerr.OffsetOutOfRange):
		return nil, c.clampRangeToLog(ctx)
	case err != nil:
		return nil, c.refreshLeaderAfterFailure(ctx, since, err)
	case len(resp.RecordBatches) > 0:
		c.reducedMaxBytes = min(c.reducedMaxBytes+c.reducedMaxBytes/8, c.MaxBytes)
		return c.decodeAndAdvance(resp)
	case c.Committed && resp.LastStableOffset <= c.Next && c.Next < resp.HighWatermark:
		return nil, ErrOpenTransaction
	}

	return nil, c.clampRangeToLog(ctx)
}

// refreshLeaderAfterFailure prepares the next attempt after a failure, or ends the range if the topic leaves the
// partition out.
func (c *Cursor) refreshLeaderAfterFailure(ctx context.Context, since time.Time, failure error) error {
	oldLeader := c.topic.Leaders[c.partition]
	err := c.client.Refresh(ctx, c.topic)
	if errors.Is(err, ErrTopicDeleted) {
		return err
	}

	if err == nil && c.client.isRetriable(failure) && c.topic.Leaders[c.partition] == oldLeader {
		c.failingSince = since
		if c.topic.tryMarkOffline(c.partition, since, failure) {
			c.End = c.Next
		}
	}
	return failure
}

func (c *Cursor) nextFetchSize() int32 {
	switch {
	case c.End-c.Next == 1:
		return 1 // the broker sends one batch
	case c.reducedMaxBytes > 0:
		return min(c.reducedMaxBytes, c.MaxBytes)
	}
	return c.MaxBytes
}

func (c *Cursor) sendFetchRequest(ctx context.Context) (*kmsg.FetchResponseTopicPartition, error) {
	leader := c.topic.Leaders[c.partition]
	if leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}

	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = c.partition
	p.FetchOffset = c.Next
	p.PartitionMaxBytes = c.nextFetchSize()
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxBytes = p.PartitionMaxBytes
	req.MaxWaitMillis = 500

	if c.Committed {
		req.IsolationLevel = 1
	}

	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: c.topic.Name, TopicID: c.topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}

	resp, err := req.RequestWith(ctx, c.client.Broker(int(leader)))
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	if len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
		got := &resp.Topics[0].Partitions[0]
		return got, kerr.ErrorForCode(got.ErrorCode)
	}
	if resp.ThrottleMillis > 0 {
		return nil, ErrQuota
	}

	return nil, errNoRecords
}

// decodeAndAdvance returns the wanted records of a response, and advances the cursor.
func (c *Cursor) decodeAndAdvance(resp *kmsg.FetchResponseTopicPartition) ([]*kgo.Record, error) {
	read, next := c.decompressNextRecords(resp)
	if next <= c.Next && read.Err != nil {
		last, ok := lastOffsetOfFirstBatch(resp.RecordBatches)
		if !c.SkipUnreadable || !ok {
			return nil, permanentError{read.Err}
		}
		c.Unreadable++
		read.Records = []*kgo.Record{{Topic: c.topic.Name, Partition: c.partition, Offset: c.Next}}
		next = last + 1
	}

	if next <= c.Next {
		return nil, errNoRecords
	}

	c.Next = min(next, c.End)
	return slices.DeleteFunc(read.Records, func(r *kgo.Record) bool { return r.Offset >= c.End }), nil
}

// lastOffsetOfFirstBatch reads the last offset of the first batch from its header.
func lastOffsetOfFirstBatch(batches []byte) (offset int64, ok bool) {
	const deltaAt = 23
	if len(batches) < deltaAt+4 {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(batches)) + int64(binary.BigEndian.Uint32(batches[deltaAt:])), true
}

// clampRangeToLog narrows the range to what the partition has now. Retention removes records at the start, and the
// election of a replica that was not in sync removes them at the end. It always returns an error, for the case that
// nothing changed.
func (c *Cursor) clampRangeToLog(ctx context.Context) error {
	starts, err := c.client.Offsets(ctx, c.topic, Start)
	if err != nil {
		return err
	}

	ends, err := c.client.Offsets(ctx, c.topic, End)
	if err != nil {
		return err
	}
	if start := min(starts[c.partition], c.End); start > c.Next {
		c.Expired += start - c.Next
		c.Next = start
	}

	c.End = max(min(c.End, ends[c.partition]), c.Next)
	return errNoRecords
}
