// Package produce writes dead letters to the topics of a cluster. Start with [Sender].
package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// TooLarge is the reason in a dead letter whose payload was removed because the topic would not accept it.
const TooLarge = "the record is too large for the dead-letter topic"

const (
	smallBatch   = requestsize.Safe - batchRoom // largest batch with several dead letters, in bytes
	smallRecord  = requestsize.Safe * 9 / 10
	batchRoom    = 64 << 10 // bytes that a batch may need in addition to its record
	topicsMade   = 1024     // topics whose state is kept
	maxBuffered  = 100_000
	socketBytes  = 100 << 20        // largest request that brokers accept by default, in bytes (socket.request.max.bytes)
	writeTimeout = 10 * time.Second // time limit for the broker to respond to a produce request
	overhead     = 2 << 10          // memory for a dead letter in addition to its bytes: its headers, the client's record, and the caller's data
)

// Cost returns how much memory a dead letter takes until it is written. A dead letter in its own batch counts twice,
// because it is copied while it is sent, and many topics may do that at the same time.
func Cost(l *letter.Record) int64 {
	n := int64(l.Size())
	if n > smallRecord {
		n *= 2
	}
	return n + overhead
}

// Options configure a Sender.
type Options struct {
	Small, Alone []kgo.Opt // options of the two kinds of clients, from Clients
	// Create creates a topic; nil: missing topics are not created.
	Create func(ctx context.Context, client *kgo.Client, topic string) error
	Strip  bool                // remove the payload if it is too large for the topic
	Run    func(f func()) bool // runs f on a goroutine; returns false if Close was called or is about to be
}

// Sender produces dead letters to one cluster, with acks=all and idempotence. One client sends small dead letters in
// shared batches. The others send large dead letters one at a time for each topic. They also repeat the dead letters
// from shared batches that were too large. So the error "too large" always concerns a single record, and a topic that
// accepts nothing does not delay other topics.
//
// Only a dead letter that is too large for its topic is compressed: with gzip, which every client library reads, and
// with zstd if that is not enough.
type Sender struct {
	options Options
	small   *producer
	alone   []*producer               // one for each of codecs
	turns   turns                     // serialises the unbatched producers for each topic
	made    *lru.Cache[string, error] // topics that were created, with the error if that failed
	out     atomic.Pointer[error]     // why the cluster refused the connection at the last attempt; nil: it did not, or there was no attempt yet
}

// codecs are tried in this order, until the topic accepts a dead letter.
var codecs = []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.ZstdCompression()}

// New returns a Sender. It does not contact a broker yet.
func New(o Options) (*Sender, error) {
	s := &Sender{options: o}
	s.made, _ = lru.New[string, error](topicsMade) // fails only for sizes below 1
	var err error
	if s.small, err = newProducer(o.Run, o.Small...); err != nil {
		return nil, err
	}
	for _, codec := range codecs {
		alone, err := newProducer(o.Run, append(slices.Clone(o.Alone), kgo.ProducerBatchCompression(codec))...)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.alone = append(s.alone, alone)
	}
	return s, nil
}

// Clients returns the options for the clients of a Sender. memory limits what they buffer, and maxRecord is the largest dead letter, both in bytes.
func Clients(cluster []kgo.Opt, memory, largest int64) (small, alone []kgo.Opt) {
	opts := append(slices.Clone(cluster), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.AllowIdempotentProduceCancellation(),
		kgo.ProduceRequestTimeout(writeTimeout), kgo.RecordPartitioner(kgo.BasicConsistentPartitioner(sourcePartition)),
		kgo.MaxBufferedRecords(maxBuffered), kgo.MaxBufferedBytes(int(memory+batchRoom)), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	batch := int32(largest + batchRoom)
	small = append(slices.Clone(opts), kgo.ProducerBatchMaxBytes(smallBatch), kgo.BrokerMaxWriteBytes(requestsize.Safe))
	alone = append(opts, kgo.ProducerBatchMaxBytes(batch), kgo.BrokerMaxWriteBytes(max(socketBytes, batch+batchRoom)))
	return small, alone
}

// sourcePartition chooses the partition as brokers do: the original partition modulo the number of partitions in the
// dead-letter topic.
func sourcePartition(string) func(*kgo.Record, int) int {
	return func(r *kgo.Record, n int) int { return int(uint32(r.Partition)) % n }
}

// Try checks whether the cluster accepts the policy's connection. While it does not, Produce fails at once.
func (s *Sender) Try(ctx context.Context) error {
	err := s.Client().Ping(ctx)
	if err == nil {
		s.out.Store(nil)
	} else {
		s.out.Store(&err)
	}
	return err
}

// Client returns a client for other requests to the cluster. The Sender may replace it, so do not keep it.
func (s *Sender) Client() *kgo.Client {
	if !s.small.isStarted() { // it may keep idle connections, which is of no use without dead letters
		return s.alone[0].get()
	}
	return s.small.get()
}

// Close stops producing.
func (s *Sender) Close() {
	s.small.close()
	for _, alone := range s.alone {
		alone.close()
	}
}

// Produce starts to produce a dead letter. It calls done when the cluster has stored or refused it, or when ctx has
// ended. done may be called before Produce returns. If ctx ends first, the dead letter may still be written. If it is
// too large for the topic, and Options.Strip is set, it is sent again without its payload.
func (s *Sender) Produce(ctx context.Context, l *letter.Record, done func(stripped bool, err error)) {
	if out := s.out.Load(); out != nil {
		done(false, *out)
		return
	}
	s.ensure(ctx, l.Topic)
	alone := l.Size() > smallRecord
	stripped := false
	codec := 0                            // index in codecs
	if l.Size() > socketBytes-batchRoom { // a broker would close the connection, and not say why
		codec++
	}
	var told func(error)
	told = func(err error) {
		switch large := errors.Is(err, kerr.MessageTooLarge); {
		case Refused(err) && !alone: // maybe because of its batch
			alone = true
			s.produceAlone(ctx, l, codec, told)
		case errors.Is(err, kerr.InvalidTimestamp) && l.Timestamp != 0: // the original time is in a header, too
			l.Timestamp = 0
			s.produceAlone(ctx, l, codec, told)
		case errors.Is(err, requestsize.ErrDropped) && codec == 0 && ctx.Err() == nil: // gzip does no harm if the size was not the cause
			codec++
			s.produceAlone(ctx, l, codec, told)
		case (large || errors.Is(err, kerr.RecordListTooLarge)) && codec < len(codecs)-1:
			codec++
			s.produceAlone(ctx, l, codec, told)
		case large && s.options.Strip && !stripped:
			codec = 0
			stripped = true
			l.Strip(TooLarge)
			s.produceAlone(ctx, l, codec, told)
		default:
			done(stripped, s.forget(l.Topic, err))
		}
	}
	if alone {
		s.produceAlone(ctx, l, codec, told)
	} else {
		s.small.produce(ctx, kafkaRecord(l), told)
	}
}

// Refused reports whether a topic will never accept a record, or another one in its batch.
func Refused(err error) bool {
	for _, never := range [...]error{kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp} {
		if errors.Is(err, never) {
			return true
		}
	}
	return false
}

// produceAlone produces one dead letter, after all earlier ones for the same topic have finished.
func (s *Sender) produceAlone(ctx context.Context, l *letter.Record, codec int, done func(error)) {
	runs := s.options.Run(func() {
		if err := s.turns.take(ctx, l.Topic); err != nil {
			done(err)
			return
		}
		answer := make(chan error, 1)
		s.alone[codec].produceWatched(ctx, kafkaRecord(l), func(err error) { answer <- err })
		err := <-answer
		s.turns.give(l.Topic)
		if errors.Is(err, requestsize.ErrDropped) && codec > 0 {
			err = s.explainDrop(ctx, l, codec)
		}
		done(err)
	})
	if !runs {
		done(kgo.ErrClientClosed)
	}
}

// turns allows one user at a time for each topic. The zero value is ready to use.
type turns struct {
	mu sync.Mutex
	of map[string]*turn // topics that are in use or waited for
}

type turn struct {
	token chan struct{} // holds one element while the topic is in use
	users int           // including those that wait
}

// take waits until nobody else uses the topic. The caller must then call unlock. It returns an error if ctx ends first.
func (t *turns) take(ctx context.Context, topic string) error {
	one := t.enter(topic)
	select {
	case one.token <- struct{}{}:
		return nil
	case <-ctx.Done():
		t.leave(topic)
		return ctx.Err()
	}
}

func (t *turns) give(topic string) { <-t.leave(topic).token }

func (t *turns) enter(topic string) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	one := t.of[topic]
	if one == nil {
		if t.of == nil {
			t.of = make(map[string]*turn)
		}
		one = &turn{token: make(chan struct{}, 1)}
		t.of[topic] = one
	}
	one.users++
	return one
}

// leave removes a topic that nobody uses any more.
func (t *turns) leave(topic string) *turn {
	t.mu.Lock()
	defer t.mu.Unlock()
	one := t.of[topic]
	one.users--
	if one.users == 0 {
		delete(t.of, topic)
	}
	return one
}

func kafkaRecord(l *letter.Record) *kgo.Record {
	r := &kgo.Record{Topic: l.Topic, Partition: l.Partition, Key: l.Key, Value: l.Value, Headers: make([]kgo.RecordHeader, len(l.Headers))}
	if l.Timestamp != 0 {
		r.Timestamp = time.UnixMilli(l.Timestamp)
	}
	for i, h := range l.Headers {
		r.Headers[i] = kgo.RecordHeader(h)
	}
	return r
}

// ensure creates a topic if that is configured, at most once. It ignores errors, because the topic may exist already.
// If it does not, producing to it will fail.
func (s *Sender) ensure(ctx context.Context, topic string) {
	if s.options.Create == nil || s.made.Contains(topic) {
		return
	}
	err := s.options.Create(ctx, s.small.get(), topic)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		err = nil
	}
	s.made.Add(topic, err)
}

// forget is called after producing to a topic has failed. If the topic is missing, or could not be created, the next call of ensureTopic tries again to create it. In the second case, the returned error says why. After other errors ensureTopic does not try again, because it would wait for the controller, which may be down.
func (s *Sender) forget(topic string, err error) error {
	if err == nil || errors.Is(err, kerr.MessageTooLarge) {
		return err
	}
	why, _ := s.made.Peek(topic)
	if why != nil || errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID) {
		s.made.Remove(topic)
	}
	if why != nil {
		err = &NotMadeError{err, why}
	}
	return err
}

// NotMadeError is an error from producing to a topic that could not be created.
type NotMadeError struct{ Err, Why error }

// Error gives both errors.
func (e *NotMadeError) Error() string {
	return fmt.Sprintf("%v, and the topic could not be made: %v", e.Err, e.Why)
}

// Unwrap returns the error from producing.
func (e *NotMadeError) Unwrap() error { return e.Err }
