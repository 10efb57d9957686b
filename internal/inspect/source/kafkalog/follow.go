package kafkalog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
	"github.com/ackproxy/ackproxy/internal/util/panics"
	"github.com/ackproxy/ackproxy/internal/util/times"
)

const (
	// RecentRecords is a backlog of about the size that the admin port of a proxy has.
	RecentRecords = 4000

	batchBytes = 256 << 10
	// metadataCheckInterval is how often a follower looks for new partitions, and so notices that the cluster is gone.
	metadataCheckInterval = 5 * time.Second
	minWarnInterval       = 10 * time.Second
	// heartbeatBacklog is five minutes of 1,000 proxies.
	heartbeatBacklog = 100_000
	// sendDelay is how long after an event its line is normally in the topic.
	sendDelay = 3 * time.Second
)

// FollowOptions configure Follow. The functions are called on one goroutine of the follower.
type FollowOptions struct {
	Backlog int64      // how many old records of each partition come first
	Select  *Selection // replaces Backlog
	// Exclude, if set, drops lines.
	Exclude func(line []byte) bool
	// Until, if set, ends the follower once the brokers' clock has passed it, and the lines up to then are read.
	Until time.Time
	Wait  bool // for a topic that cannot be read yet
	Warn  source.Warn
	// Heartbeat, if set, gets the heartbeats of the index, with the time at which they were stored.
	Heartbeat func(e audittopic.Entry, stored time.Time)
	// ProxyStatus, if set beside Heartbeat, gets the copies of status events in the same way.
	ProxyStatus func(e audittopic.Entry, stored time.Time)
	// Status, if set, gets the state of the follower about once a second, or more often.
	Status func(Status)
}

// Status is the state of a follower that has read its backlog.
type Status struct {
	Skipped
	Connected bool
	Lag       int64  // records that are not read yet
	Offline   string // names the partitions that cannot be read
	Problem   string // why the topic could not be read even once; empty as soon as it could
}

// Complete reports whether all of the topic can be read.
func (s Status) Complete() bool { return s.Connected && s.Offline == "" }

// follower is the source.Source for a topic.
type follower struct {
	FollowOptions
	*deduplicator
	topic   *Topic
	cancel  context.CancelFunc
	batches chan source.Batch
	err     error        // valid once batches is closed
	relay   panics.Relay // Next repeats a panic of the follower's goroutine

	consumer            *kgo.Client // nil: it must be made for the positions below
	topicID             [16]byte
	next, end           map[int32]int64    // by partition of the log
	heartbeats          *heartbeatPosition // nil: the index is not followed
	newest              time.Time          // the brokers' clock, by the latest record
	lastRecordAt        time.Time          // when the follower last got a new record, or began to wait for one
	finalOffsets        []int64            // the ends of the log when Until had passed
	batch               source.Batch
	receiverBuffer      []byte // the lines that the receiver has
	connected           bool
	reportedSkipped     Skipped
	checkedAt, warnedAt time.Time

	offline   string            // as in Status
	postponed kafkaread.Offline // partitions without a position, because they could not be read at the start
	resumeAt  time.Time         // where those begin
}

// heartbeatPosition is where a follower reads heartbeats.
type heartbeatPosition struct {
	index     [16]byte
	partition int32
	next      int64
}

// Follow returns a Source for the latest and all later events, each once, until ctx is cancelled. It goes on if the
// topic gains partitions, or is deleted and created again.
func (t *Topic) Follow(ctx context.Context, o FollowOptions) source.Source {
	f := &follower{
		FollowOptions: o,
		deduplicator:  newDeduplicator(),
		topic:         t,
		batches:       make(chan source.Batch),
		next:          map[int32]int64{},
		end:           map[int32]int64{},
		connected:     true,
	}

	ctx, f.cancel = context.WithCancel(ctx)
	go func() {
		defer close(f.batches)
		f.relay.Catch(func() { f.err = f.followTopic(ctx) })
		if ctx.Err() != nil {
			f.err = io.EOF
		}
	}()
	return f
}

// Next implements source.Source.
func (f *follower) Next() (source.Batch, error) {
	if b, ok := <-f.batches; ok {
		return b, nil
	}
	f.relay.Repanic()
	return source.Batch{}, f.err
}

// Close implements source.Source.
func (f *follower) Close() error {
	f.cancel()
	for range f.batches {
	}
	return nil
}

func (f *follower) followTopic(ctx context.Context) error {
	snap, err := f.topic.takeSnapshot(ctx, f.topic.Name)
	retry := backoff.Backoff{Min: time.Second}
	for err != nil && f.Wait && ctx.Err() == nil {
		f.warnRateLimited(err.Error() + "; trying again")
		f.reportStatus(Status{Problem: err.Error()})
		retry.Fail()
		if retry.Wait(ctx) == nil {
			snap, err = f.topic.takeSnapshot(ctx, f.topic.Name)
		}
		if err == nil { // the backlog may take long
			f.reportStatus(Status{})
		}
	}

	if err != nil {
		return err
	}

	f.topicID = snap.id
	for p := range snap.partitionCount() {
		f.next[p] = snap.end[p]
	}

	err = f.readBacklog(ctx, snap)
	if err != nil && !errors.Is(err, kafkaread.ErrTopicDeleted) { // refreshTopicMetadata finds the recreated topic
		return err
	}

	f.postponeOfflinePartitions(snap)
	defer f.closeConsumer()

	f.lastRecordAt = time.Now()
	for ctx.Err() == nil {
		f.refreshTopicMetadata(ctx)
		f.flushAndReportStatus(ctx)
		if f.offline != "" && !f.Until.IsZero() && time.Now().After(f.Until) {
			return errors.New("events are missing: " + f.offline)
		}
		if f.reachedUntilTime(ctx) {
			return io.EOF
		}
		if err := f.openConsumer(); err != nil {
			return err
		}
		if err := f.pollRecords(ctx); err != nil {
			return err
		}
	}

	return nil
}

// reachedUntilTime reports whether all lines up to Until were sent.
func (f *follower) reachedUntilTime(ctx context.Context) bool {
	if f.Until.IsZero() {
		return false
	}

	end := f.Until.Add(sendDelay)
	// If no proxy is alive, the local clock is the only one.
	idle := time.Since(f.lastRecordAt) > audittopic.SilentAfter

	endHasPassed := f.newest.After(end) || (idle && time.Now().After(end))
	if f.finalOffsets == nil && endHasPassed {
		snap, err := f.topic.takeSnapshot(ctx, f.topic.Name)
		if err != nil {
			f.warnRateLimited(err.Error() + "; trying again")
			return false
		}
		f.finalOffsets = snap.end
	}

	for p, last := range f.finalOffsets {
		if f.next[int32(p)] < last {
			return false
		}
	}
	return f.finalOffsets != nil
}

// openConsumer makes the consumer, unless there is one.
func (f *follower) openConsumer() (err error) {
	if f.consumer != nil {
		return nil
	}

	from := map[string]map[int32]kgo.Offset{f.topic.Name: {}}
	for p, next := range f.next {
		if f.postponed[p] == nil {
			from[f.topic.Name][p] = kgo.NewOffset().At(next)
		}
	}

	if h := f.heartbeats; h != nil {
		from[f.topic.Name+audittopic.IndexSuffix] = map[int32]kgo.Offset{h.partition: kgo.NewOffset().At(h.next)}
	}

	f.consumer, err = kgo.NewClient(append([]kgo.Opt{
		kgo.ConsumePartitions(from), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(8 * fetchBytes), kgo.FetchMaxPartitionBytes(2 * fetchBytes),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MaxConcurrentFetches(6),
	}, f.topic.reader.Options()...)...)
	return err
}

func (f *follower) closeConsumer() {
	if f.consumer != nil {
		f.consumer.Close()
		f.consumer = nil
	}
}

func (f *follower) pollRecords(ctx context.Context) (err error) {
	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	f.consumer.PollFetches(short).EachPartition(func(p kgo.FetchTopicPartition) {
		if errors.Is(p.Err, kerr.TopicAuthorizationFailed) {
			err = audittopic.Explain(p.Err, "Read", p.Topic)
		} else if large, ok := errors.AsType[*kgo.ErrDecompressTooLarge](p.Err); ok { // the consumer would stay there
			f.warnRateLimited(fmt.Sprintf(
				"%s/%d: offsets %d to %d are skipped, because their batch is too large for the memory limit",
				p.Topic, p.Partition, large.Offset, large.NextOffset-1))
			f.consumer.SetOffsets(map[string]map[int32]kgo.EpochOffset{
				p.Topic: {p.Partition: {Epoch: large.Epoch, Offset: large.NextOffset}},
			})
		} else if p.Err != nil && short.Err() == nil {
			f.warnRateLimited(fmt.Sprintf("%s/%d: %v", p.Topic, p.Partition, p.Err))
		}

		if len(p.Records) > 0 {
			f.lastRecordAt = time.Now()
		}

		for _, r := range p.Records {
			if p.Topic != f.topic.Name {
				f.heartbeats.next = r.Offset + 1
				f.handleIndexRecord(r)
				continue
			}
			f.batch.Missed += uint64(max(r.Offset-f.next[p.Partition], 0))
			f.next[p.Partition], f.end[p.Partition] = r.Offset+1, p.HighWatermark
			if !r.Attrs.IsControl() {
				f.addRecordToBatch(ctx, r)
			}
		}
	})
	return err
}

func (f *follower) handleIndexRecord(r *kgo.Record) {
	f.newest = times.Later(f.newest, r.Timestamp)
	switch e := f.decodeIndexEntry(r); {
	case e.Kind == audittopic.KindHeartbeat && f.Heartbeat != nil:
		f.Heartbeat(e, r.Timestamp)
	case e.Kind == audittopic.KindStatus && f.ProxyStatus != nil:
		f.ProxyStatus(e, r.Timestamp)
	}
}

func (f *follower) addRecordToBatch(ctx context.Context, r *kgo.Record) {
	f.newest = times.Later(f.newest, r.Timestamp)
	if line := f.eventIfNew(r); line != nil && (f.Exclude == nil || !f.Exclude(line)) {
		f.batch.Lines = append(append(f.batch.Lines, line...), '\n')
	}
	if len(f.batch.Lines) >= batchBytes {
		f.sendBatch(ctx)
	}
}

// sendBatch hands over the batch. By taking it, the receiver gives back the memory of the one before.
func (f *follower) sendBatch(ctx context.Context) {
	select {
	case f.batches <- f.batch:
		f.batch, f.receiverBuffer = source.Batch{Lines: f.receiverBuffer[:0]}, f.batch.Lines
	case <-ctx.Done():
		f.batch = source.Batch{}
	}
}

func (f *follower) flushAndReportStatus(ctx context.Context) {
	lag := int64(0)
	for p, end := range f.end {
		lag += max(end-f.next[p], 0)
	}

	if f.Skipped != f.reportedSkipped && f.warnRateLimited(f.Notes()...) {
		f.reportedSkipped = f.Skipped
	}

	f.batch.CaughtUp = lag == 0
	f.sendBatch(ctx)
	f.reportStatus(Status{Skipped: f.Skipped, Connected: f.connected, Lag: lag, Offline: f.offline})
}

func (f *follower) reportStatus(s Status) {
	if f.Status != nil {
		f.Status(s)
	}
}

func (f *follower) warnRateLimited(texts ...string) (didWarn bool) {
	if time.Since(f.warnedAt) < minWarnInterval {
		return false
	}
	f.warnedAt = time.Now()
	for _, text := range texts {
		f.Warn(text)
	}
	return true
}

// refreshTopicMetadata notices what has changed about the topic and its index, and that the cluster is gone.
func (f *follower) refreshTopicMetadata(ctx context.Context) {
	if time.Since(f.checkedAt) < metadataCheckInterval {
		return
	}

	log, err := f.describeTopicOnce(ctx, f.topic.Name)
	f.checkedAt = time.Now()
	f.connected = err == nil

	if err != nil {
		f.warnRateLimited(err.Error() + "; trying again")
		return
	}

	if log.ID != f.topicID {
		f.Warn("the topic " + log.Name + " was deleted and created again; its last events may be missing")
		f.topicID = log.ID
		f.finalOffsets = nil
		clear(f.next)
		clear(f.end)
		clear(f.postponed)
	}

	for p := int32(len(f.next)); int(p) < len(log.Leaders); p++ {
		f.next[p] = 0
		f.closeConsumer()
	}

	index, err := f.describeTopicOnce(ctx, f.topic.Name+audittopic.IndexSuffix)
	if err == nil && (f.Heartbeat != nil || !f.Until.IsZero()) {
		err = f.followIndex(ctx, index)
	}
	if err != nil && f.Heartbeat != nil {
		f.warnRateLimited("without the index, proxies that fall silent are not noticed: " + err.Error())
	}
	if err := f.refreshOfflinePartitions(ctx, log, index); err != nil {
		f.connected = false
		f.warnRateLimited(err.Error() + "; trying again")
	}

	f.checkedAt = time.Now() // the consumer gets its time, however long that took
}

// describeTopicOnce describes a topic with one attempt, because the consumer must go on.
func (f *follower) describeTopicOnce(ctx context.Context, name string) (*kafkaread.Topic, error) {
	found, err := kafkaclient.Topic(ctx, f.topic.client, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil, topicMissingError(name)
	} else if err != nil {
		return nil, audittopic.Explain(err, "Read", name)
	}
	return kafkaread.TopicFromMetadata(name, found), nil
}

// followIndex begins to read the heartbeats, or begins again if they are in another place now.
func (f *follower) followIndex(ctx context.Context, index *kafkaread.Topic) error {
	p := audittopic.HeartbeatPartition(int32(len(index.Leaders)))
	if h := f.heartbeats; h != nil && h.index == index.ID && h.partition == p {
		return nil
	}

	snap, err := f.topic.takeSnapshot(ctx, index.Name)
	if err != nil {
		return err
	}

	p = audittopic.HeartbeatPartition(snap.partitionCount())
	backlog := int64(heartbeatBacklog)
	if f.Heartbeat == nil { // only the time is needed
		backlog = 1
	}
	if err := f.topic.newCursor(snap, p, snap.end[p]-backlog, math.MaxInt64).
		forEachRecord(ctx, f.handleIndexRecord); err != nil {
		return err
	}
	if snap.offline[p] != nil { // refreshOfflinePartitions reports it
		return nil
	}

	f.heartbeats = &heartbeatPosition{index: snap.id, partition: p, next: snap.end[p]}
	f.closeConsumer()
	return nil
}
