package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/audittopic"
)

const (
	// RecentRecords is a backlog of about the size that the admin port of a proxy has.
	RecentRecords = 4000

	batchBytes = 256 << 10
	// checkEvery is how often a follower looks for new partitions, and so notices that the cluster is gone.
	checkEvery = 5 * time.Second
	warnEvery  = 10 * time.Second
	// heartbeatBacklog is five minutes of 1,000 proxies.
	heartbeatBacklog = 100_000
)

// FollowOptions configure Follow. The functions are called on one goroutine of the follower.
type FollowOptions struct {
	Backlog int64 // how many old records of each partition come first
	Wait    bool  // for a topic that cannot be read yet
	Warn    auditlog.Warn
	// Heartbeat, if set, gets the heartbeats of the index, with the time at which they were stored.
	Heartbeat func(e audittopic.Entry, stored time.Time)
	// Status, if set, gets the state of the follower about once a second, or more often.
	Status func(Status)
}

// Status is the state of a follower that has read its backlog.
type Status struct {
	Skipped
	Connected bool
	Lag       int64 // records that are not read yet
}

// follower is the auditlog.Source for a topic.
type follower struct {
	FollowOptions
	*filter
	topic   *Topic
	cancel  context.CancelFunc
	batches chan auditlog.Batch
	err     error // valid once batches is closed

	consumer        *kgo.Client
	id              [16]byte
	next, end       map[int32]int64 // by partition of the log
	batch           auditlog.Batch
	lent            []byte // the lines that the receiver has
	connected       bool
	hasIndex        bool
	told            Skipped
	checked, warned time.Time
}

// Follow returns a Source for the latest and all later lines, each once, until ctx is cancelled.
func (t *Topic) Follow(ctx context.Context, o FollowOptions) auditlog.Source {
	f := &follower{
		FollowOptions: o, filter: newFilter(), topic: t, batches: make(chan auditlog.Batch),
		next: map[int32]int64{}, end: map[int32]int64{}, connected: true,
	}
	ctx, f.cancel = context.WithCancel(ctx)
	go func() {
		defer close(f.batches)
		if f.err = f.run(ctx); ctx.Err() != nil {
			f.err = io.EOF
		}
	}()
	return f
}

// Next implements auditlog.Source.
func (f *follower) Next() (auditlog.Batch, error) {
	if b, ok := <-f.batches; ok {
		return b, nil
	}
	return auditlog.Batch{}, f.err
}

// Close implements auditlog.Source.
func (f *follower) Close() error {
	f.cancel()
	for range f.batches {
	}
	return nil
}

func (f *follower) run(ctx context.Context) error {
	s, err := f.topic.snapshot(ctx, f.topic.Name)
	for err != nil && f.Wait && ctx.Err() == nil {
		f.warn(err.Error() + "; trying again")
		select {
		case <-time.After(time.Second):
			s, err = f.topic.snapshot(ctx, f.topic.Name)
		case <-ctx.Done():
		}
	}
	if err != nil {
		return err
	}
	f.id = s.id
	first, from := slices.Clone(s.end), map[int32]kgo.Offset{}
	for p := range s.partitions() {
		first[p], f.next[p], from[p] = s.end[p]-f.Backlog, s.end[p], kgo.NewOffset().At(s.end[p])
	}
	if err := f.topic.merge(ctx, s, first, func(r *kgo.Record) { f.add(ctx, r) }); err != nil {
		return err
	}
	f.consumer, err = kgo.NewClient(append([]kgo.Opt{
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{s.name: from}), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(8 * fetchBytes), kgo.FetchMaxPartitionBytes(2 * fetchBytes), kgo.FetchMaxWait(500 * time.Millisecond), kgo.MaxConcurrentFetches(6),
	}, f.topic.reader.Options()...)...)
	if err != nil {
		return err
	}
	defer f.consumer.Close()
	for err == nil && ctx.Err() == nil {
		if err = f.check(ctx); err == nil {
			f.report(ctx)
			err = f.poll(ctx)
		}
	}
	return err
}

func (f *follower) poll(ctx context.Context) (err error) {
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	f.consumer.PollFetches(short).EachPartition(func(p kgo.FetchTopicPartition) {
		if errors.Is(p.Err, kerr.TopicAuthorizationFailed) {
			err = audittopic.Explain(p.Err, "Read", p.Topic)
		} else if p.Err != nil && short.Err() == nil {
			f.warn(fmt.Sprintf("%s/%d: %v", p.Topic, p.Partition, p.Err))
		}
		for _, r := range p.Records {
			if p.Topic != f.topic.Name {
				f.heartbeat(r)
				continue
			}
			f.batch.Missed += uint64(max(r.Offset-f.next[p.Partition], 0))
			if f.next[p.Partition], f.end[p.Partition] = r.Offset+1, p.HighWatermark; !r.Attrs.IsControl() {
				f.add(ctx, r)
			}
		}
	})
	return err
}

func (f *follower) heartbeat(r *kgo.Record) {
	if e := f.entry(r); e.Kind == audittopic.KindHeartbeat {
		f.Heartbeat(e, r.Timestamp)
	}
}

func (f *follower) add(ctx context.Context, r *kgo.Record) {
	if line := f.line(r); line != nil {
		f.batch.Lines = append(append(f.batch.Lines, line...), '\n')
	}
	if len(f.batch.Lines) >= batchBytes {
		f.send(ctx)
	}
}

// send hands over the batch. By taking it, the receiver gives back the memory of the one before.
func (f *follower) send(ctx context.Context) {
	select {
	case f.batches <- f.batch:
		f.batch, f.lent = auditlog.Batch{Lines: f.lent[:0]}, f.batch.Lines
	case <-ctx.Done():
		f.batch = auditlog.Batch{}
	}
}

func (f *follower) report(ctx context.Context) {
	lag := int64(0)
	for p, end := range f.end {
		lag += max(end-f.next[p], 0)
	}
	if f.Skipped != f.told && f.warn(f.Notes()...) {
		f.told = f.Skipped
	}
	f.batch.CaughtUp = lag == 0
	if f.send(ctx); f.Status != nil {
		f.Status(Status{f.Skipped, f.connected, lag})
	}
}

func (f *follower) warn(texts ...string) bool {
	if time.Since(f.warned) < warnEvery {
		return false
	}
	f.warned = time.Now()
	for _, text := range texts {
		f.Warn(text)
	}
	return true
}

// check adds new partitions, and the index once it exists.
func (f *follower) check(ctx context.Context) error {
	if time.Since(f.checked) < checkEvery {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, checkEvery) // the consumer must go on meanwhile
	defer cancel()
	s, err := f.topic.describe(limited, f.topic.Name)
	if f.checked, f.connected = time.Now(), err == nil; err != nil {
		f.warn(err.Error() + "; trying again")
		return nil
	}
	if s.id != f.id {
		return fmt.Errorf("the topic %s was deleted and created again", s.name)
	}
	for p := int32(len(f.next)); p < s.partitions(); p++ {
		f.next[p] = 0
		f.consumer.AddConsumePartitions(map[string]map[int32]kgo.Offset{s.name: {p: kgo.NewOffset().AtStart()}})
	}
	if f.Heartbeat != nil && !f.hasIndex {
		if err := f.followIndex(ctx); err != nil {
			f.warn("without the index, proxies that fall silent are not noticed: " + err.Error())
		}
	}
	return nil
}

func (f *follower) followIndex(ctx context.Context) error {
	s, err := f.topic.snapshot(ctx, f.topic.Name+audittopic.IndexSuffix)
	if err != nil {
		return err
	}
	p := audittopic.HeartbeatPartition(s.partitions())
	if err := f.topic.cursor(s, p, s.end[p]-heartbeatBacklog, math.MaxInt64).each(ctx, f.heartbeat); err != nil {
		return err
	}
	f.consumer.AddConsumePartitions(map[string]map[int32]kgo.Offset{s.name: {p: kgo.NewOffset().At(s.end[p])}})
	f.hasIndex = true
	return nil
}
