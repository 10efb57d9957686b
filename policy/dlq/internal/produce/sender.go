// Package produce writes dead letters to the topics of a cluster. Start with [Sender].
//
// This package is plumbing. docs/library.md lists the packages for users.
package produce

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// TooLarge is the reason in a dead letter whose payload was removed because the topic would not accept it.
const TooLarge = "the record is too large for the dead-letter topic"

const (
	maxSharedBatchBytes  = requestsize.Safe - batchOverheadBytes // largest batch with several dead letters, in bytes
	maxSharedRecordBytes = requestsize.Safe * 9 / 10
	batchOverheadBytes   = 64 << 10 // bytes that a batch may need in addition to its record
	maxTrackedTopics     = 1024     // topics whose state is kept
	maxBuffered          = 100_000
	// largest request that brokers accept by default, in bytes (socket.request.max.bytes)
	defaultMaxRequestBytes = 100 << 20
	writeTimeout           = 10 * time.Second // time limit for the broker to respond to a produce request
	// memory for a dead letter in addition to its bytes: its headers, the client's record, and the caller's data
	letterOverheadBytes = 2 << 10
)

// Cost returns how much memory a dead letter takes until it is written. A dead letter in its own batch counts twice,
// because it is copied while it is sent, and many topics may do that at the same time.
func Cost(deadLetter *letter.Record) int64 {
	n := int64(deadLetter.Size())
	if n > maxSharedRecordBytes {
		n *= 2
	}
	return n + letterOverheadBytes
}

// Options configure a Sender.
type Options struct {
	Small, Alone []kgo.Opt           // options of the two kinds of clients, from Clients
	Topics       Topics              // nil: each dead letter is sent, whatever its topic
	Strip        bool                // remove the payload if it is too large for the topic
	Run          func(f func()) bool // runs f on a goroutine; returns false if Close was called or is about to be
}

// Sender produces dead letters to one cluster, with acks=all and idempotence. One client sends small dead letters in
// shared batches. The others send large dead letters one at a time for each topic. They also repeat the dead letters
// from shared batches that were too large. So the error "too large" always concerns a single record, and a topic that
// accepts nothing does not delay other topics.
//
// Only a dead letter that is too large for its topic is compressed: with gzip, which every client library reads, and
// with zstd if that is not enough.
type Sender struct {
	options    Options
	batched    *producer
	unbatched  []*producer // one for each of codecs
	topicLocks topicLocks  // serialises the unbatched producers for each topic
	// why the cluster refused the connection at the last attempt; nil: it did not, or there was no attempt yet
	connectErr atomic.Pointer[error]
	outages    scheduledOutages
}

// codecs are tried in this order, until the topic accepts a dead letter.
var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.ZstdCompression()}

// New returns a Sender. It does not contact a broker yet.
func New(o Options) (*Sender, error) {
	s := &Sender{options: o}
	var err error
	if s.batched, err = newProducer(o.Run, o.Small...); err != nil {
		return nil, err
	}

	for _, codec := range codecs {
		alone, err := newProducer(o.Run, append(slices.Clone(o.Alone), kgo.ProducerBatchCompression(codec))...)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.unbatched = append(s.unbatched, alone)
	}
	return s, nil
}

// Clients returns the options for the clients of a Sender. memory limits what they buffer, and maxRecord is the largest
// dead letter, both in bytes.
func Clients(cluster []kgo.Opt, memory, maxRecord int64) (small, alone []kgo.Opt) {
	opts := append(slices.Clone(cluster), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.AllowIdempotentProduceCancellation(),
		kgo.ProduceRequestTimeout(writeTimeout),
		kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(partitionBySource)),
		kgo.MaxBufferedRecords(maxBuffered), kgo.MaxBufferedBytes(int(memory+batchOverheadBytes)),
		kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))

	batch := int32(maxRecord + batchOverheadBytes)
	small = append(slices.Clone(opts), kgo.ProducerBatchMaxBytes(maxSharedBatchBytes),
		kgo.BrokerMaxWriteBytes(requestsize.Safe))
	alone = append(opts, kgo.ProducerBatchMaxBytes(batch),
		kgo.BrokerMaxWriteBytes(max(defaultMaxRequestBytes, batch+batchOverheadBytes)))
	return small, alone
}

// partitionBySource chooses the partition as brokers do: the original partition modulo the number of partitions in the
// dead-letter topic.
func partitionBySource(string) func(*kgo.Record, int) int {
	return func(r *kgo.Record, n int) int { return int(uint32(r.Partition)) % n }
}

// Try checks whether the cluster accepts the policy's connection. While it does not, Produce fails at once.
func (s *Sender) Try(ctx context.Context) error {
	err := s.Client().Ping(ctx)
	if err == nil {
		s.connectErr.Store(nil)
	} else {
		s.connectErr.Store(&err)
	}
	return err
}

// Client returns a client for other requests to the cluster. The Sender may replace it, so do not keep it.
func (s *Sender) Client() *kgo.Client {
	if !s.batched.isStarted() { // it may keep idle connections, which is of no use without dead letters
		return s.unbatched[0].getOrCreateClient()
	}
	return s.batched.getOrCreateClient()
}

// Close stops producing.
func (s *Sender) Close() {
	s.batched.close()
	for _, alone := range s.unbatched {
		alone.close()
	}
}

// Produce starts to produce a dead letter. It calls done when the cluster has stored or refused it, or when ctx has
// ended. done may be called before Produce returns. If ctx ends first, the dead letter may still be written. If it is
// too large for the topic, and Options.Strip is set, it is sent again without its payload.
func (s *Sender) Produce(ctx context.Context, deadLetter *letter.Record, done func(stripped bool, err error)) {
	if connectErr := s.connectErr.Load(); connectErr != nil {
		done(false, *connectErr)
		return
	}

	if err := s.admit(ctx, deadLetter.Topic); err != nil {
		done(false, err)
		return
	}

	if deadLetter.HasDue() {
		s.produceScheduled(ctx, deadLetter, done)
	} else {
		s.produceAdmitted(ctx, deadLetter, s.options.Strip, done)
	}
}

func (s *Sender) produceAdmitted(
	ctx context.Context,
	deadLetter *letter.Record,
	mayStrip bool,
	done func(stripped bool, err error),
) {
	alone := deadLetter.Size() > maxSharedRecordBytes
	stripped := false

	codec := 0 // index in codecs
	// a broker would close the connection, and not say why
	if deadLetter.Size() > defaultMaxRequestBytes-batchOverheadBytes {
		codec++
	}

	var onResult func(error)
	onResult = func(err error) {
		switch tooLarge := errors.Is(err, kerr.MessageTooLarge); {
		case Refused(err) && !alone: // maybe because of its batch
			alone = true
			s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
		case errors.Is(err, kerr.InvalidTimestamp) && deadLetter.Timestamp != 0:
			// the original time is in a header, too
			deadLetter.Timestamp = 0
			s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
		case errors.Is(err, requestsize.ErrDropped) && codec == 0 && ctx.Err() == nil:
			// gzip does no harm if the size was not the cause
			codec++
			s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
		case (tooLarge || errors.Is(err, kerr.RecordListTooLarge)) && codec < len(codecs)-1:
			codec++
			s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
		case tooLarge && mayStrip && !stripped:
			codec = 0
			stripped = true
			deadLetter.Strip(TooLarge)
			s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
		default:
			s.invalidateTopicAfter(err, deadLetter.Topic)
			done(stripped, err)
		}
	}

	if alone {
		s.produceInOwnBatch(ctx, deadLetter, codec, onResult)
	} else {
		s.batched.produceAsync(ctx, toKafkaRecord(deadLetter), onResult)
	}
}

// Refused reports whether a topic will never accept a record, or another one in its batch.
func Refused(err error) bool {
	for _, never := range [...]error{kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord,
		kerr.InvalidTimestamp} {
		if errors.Is(err, never) {
			return true
		}
	}
	return false
}

// produceInOwnBatch produces one dead letter, after all earlier ones for the same topic have finished.
func (s *Sender) produceInOwnBatch(ctx context.Context, deadLetter *letter.Record, codec int, done func(error)) {
	started := s.options.Run(func() {
		if err := s.topicLocks.lock(ctx, deadLetter.Topic); err != nil {
			done(err)
			return
		}

		result := make(chan error, 1)
		s.unbatched[codec].produceWithDropDetection(ctx, toKafkaRecord(deadLetter), func(err error) { result <- err })
		err := <-result
		s.topicLocks.unlock(deadLetter.Topic)

		if errors.Is(err, requestsize.ErrDropped) && codec > 0 {
			err = s.diagnoseDroppedRequest(ctx, deadLetter, codec)
		}
		done(err)
	})
	if !started {
		done(kgo.ErrClientClosed)
	}
}

// topicLocks allows one user at a time for each topic. The zero value is ready to use.
type topicLocks struct {
	mu      sync.Mutex
	byTopic map[string]*topicLock // topics that are in use or waited for
}

type topicLock struct {
	token chan struct{} // holds one element while the topic is in use
	users int           // including those that wait
}

// lock waits until nobody else uses the topic. The caller must then call unlock. It returns an error if ctx ends first.
func (t *topicLocks) lock(ctx context.Context, topic string) error {
	entry := t.addUser(topic)
	select {
	case entry.token <- struct{}{}:
		return nil
	case <-ctx.Done():
		t.removeUser(topic)
		return ctx.Err()
	}
}

func (t *topicLocks) unlock(topic string) { <-t.removeUser(topic).token }

func (t *topicLocks) addUser(topic string) *topicLock {
	t.mu.Lock()
	defer t.mu.Unlock()

	entry := t.byTopic[topic]
	if entry == nil {
		if t.byTopic == nil {
			t.byTopic = make(map[string]*topicLock)
		}
		entry = &topicLock{token: make(chan struct{}, 1)}
		t.byTopic[topic] = entry
	}

	entry.users++
	return entry
}

// removeUser removes a topic that nobody uses any more.
func (t *topicLocks) removeUser(topic string) *topicLock {
	t.mu.Lock()
	defer t.mu.Unlock()
	entry := t.byTopic[topic]
	entry.users--
	if entry.users == 0 {
		delete(t.byTopic, topic)
	}
	return entry
}

func toKafkaRecord(deadLetter *letter.Record) *kgo.Record {
	r := &kgo.Record{
		Topic:     deadLetter.Topic,
		Partition: deadLetter.Partition,
		Key:       deadLetter.Key,
		Value:     deadLetter.Value,
		Headers:   make([]kgo.RecordHeader, len(deadLetter.Headers)),
	}

	if deadLetter.Timestamp != 0 {
		r.Timestamp = time.UnixMilli(deadLetter.Timestamp)
	}

	for i, h := range deadLetter.Headers {
		r.Headers[i] = kgo.RecordHeader(h)
	}
	return r
}
