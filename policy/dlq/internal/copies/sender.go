// Package copies writes the copies of a history.Intent to their target: each once, without a transaction, and whichever
// runs try it at the same time. Start with [Sender] and [Transfer].
package copies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
)

// longPause is far below the time after which a broker forgets a producer id, and takes its sequence numbers again.
const longPause = time.Minute

// Transfer is what one run knows about the copies of an intent.
type Transfer struct {
	Intent *history.Intent
	Topic  *kafkaread.Topic
	Copies []Copy // one for each claim, up to the last that is to be sent; those that have arrived may be empty

	// Offsets has one for each copy that has arrived. -1: it is no longer in the target.
	Offsets []int64
	// Refusal says why the target will never take the next copy. Nobody can then send further ones.
	Refusal error

	sendsSingly bool // a batch was refused, and one of its records may be the cause
	misses      int  // how often in a row the broker has expected another sequence number than the target shows
}

// IsComplete reports whether all copies have arrived.
func (t *Transfer) IsComplete() bool { return len(t.Offsets) == len(t.Intent.Claims) }

func (t *Transfer) isOver() bool {
	return len(t.Offsets) >= len(t.Copies) || t.Refusal != nil || !t.Intent.MaySend()
}

// Sender keeps one batch in flight for each partition.
type Sender struct {
	Client       *kafkaread.Client
	Gate         *Gate // that guards Client
	BatchRecords int
	BatchBytes   int // of a batch with several records
	// Renew is called before each round of requests. It makes sure that Intent.MaySend is recent.
	Renew func(context.Context) error

	lastRound      time.Time // without the monotonic clock, which stands still while a machine sleeps
	throttledUntil time.Time // until then, the client would hold a request back
}

// NewProducerID returns an id for intents. Its sequence numbers begin at 0 in each partition.
func NewProducerID(ctx context.Context, client *kafkaread.Client) (id int64, err error) {
	err = client.Retry(ctx, func() error {
		response, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, client)
		if err != nil {
			return err
		}
		id = response.ProducerID
		return kerr.ErrorForCode(response.ErrorCode)
	})
	return id, err
}

// Send returns when each transfer is sent or refused, or its intent is revoked or finished by another run. The
// transfers must be for different partitions of one topic.
func (s *Sender) Send(ctx context.Context, transfers []*Transfer) error {
	transfers = slices.Clone(transfers)
	s.lastRound = time.Now().Round(0)
	for len(transfers) > 0 {
		err := s.retry(ctx, func() error {
			byLeader, err := s.prepareRound(ctx, transfers)
			if err != nil {
				return err
			}
			return s.sendRound(ctx, byLeader)
		})
		if err != nil {
			return err
		}
		transfers = slices.DeleteFunc(transfers, (*Transfer).isOver)
	}
	return nil
}

// retry tries a little longer if the time has passed in very few attempts, because the process may have been frozen.
func (s *Sender) retry(ctx context.Context, round func() error) error {
	const fewAttempts = 3
	attempts := 0
	began := time.Now()
	err := s.Client.Retry(ctx, func() error {
		attempts++
		return round()
	})
	if err != nil && ctx.Err() == nil && attempts <= fewAttempts && time.Since(began) > kafkaread.Timeout {
		return s.Client.Retry(ctx, round)
	}
	return err
}

// sentBatch is one attempt to write some copies.
type sentBatch struct {
	transfer   *Transfer
	records    int
	encoded    []byte
	baseOffset int64
	throttle   time.Duration // of its response
	err        error
}

// prepareRound returns the batches that may be sent now. After a long pause, it first looks for copies that another run
// has sent. It does so once, since its own steps may be that slow.
func (s *Sender) prepareRound(ctx context.Context, transfers []*Transfer) (byLeader map[int32][]*sentBatch, err error) {
	byLeader, err = s.encodeAndRenew(ctx, transfers)
	if err == nil && time.Since(s.lastRound) > longPause {
		if err := s.findAllArrived(ctx, transfers); err != nil {
			return nil, err
		}
		byLeader, err = s.encodeAndRenew(ctx, transfers)
	}
	if err != nil {
		return nil, err
	}

	s.lastRound = time.Now().Round(0)
	return byLeader, nil
}

// encodeAndRenew calls Renew last, because a quota or compression can take longer than the gate stays open after it.
func (s *Sender) encodeAndRenew(ctx context.Context, transfers []*Transfer) (byLeader map[int32][]*sentBatch, err error) {
	if wait := time.Until(s.throttledUntil); wait > 0 {
		if err := contexts.Sleep(ctx, wait); err != nil {
			return nil, err
		}
	}
	byLeader = s.nextBatches(transfers)
	if err := s.Renew(ctx); err != nil {
		return nil, err
	}

	for leader, batches := range byLeader {
		byLeader[leader] = slices.DeleteFunc(batches, func(batch *sentBatch) bool { return batch.transfer.isOver() })
	}
	maps.DeleteFunc(byLeader, func(_ int32, batches []*sentBatch) bool { return len(batches) == 0 })
	return byLeader, nil
}

// nextBatches returns the next batch of each transfer, as far as they fit into one request for each leader.
func (s *Sender) nextBatches(transfers []*Transfer) map[int32][]*sentBatch {
	byLeader := map[int32][]*sentBatch{}
	requestBytes := map[int32]int{}
	for _, t := range transfers {
		if t.isOver() {
			continue
		}

		leader := t.Topic.Leaders[t.Intent.Partition]
		next := s.nextCopies(t)
		if requestBytes[leader] > 0 && requestBytes[leader]+maxBatchBytes(next) > MaxSharedBatchBytes {
			continue
		}

		sequence := t.Intent.FirstSequence + int32(len(t.Offsets))
		batch := &sentBatch{transfer: t, records: len(next), encoded: encodeBatch(next, t.Intent.ProducerID, sequence)}
		byLeader[leader] = append(byLeader[leader], batch)
		requestBytes[leader] += len(batch.encoded)
	}
	return byLeader
}

// sendRound sends one request to each leader.
func (s *Sender) sendRound(ctx context.Context, byLeader map[int32][]*sentBatch) (err error) {
	liftLimit := s.Gate.limitWrites()
	var requests sync.WaitGroup
	for leader, batches := range byLeader {
		requests.Go(func() { s.produce(ctx, leader, batches) })
	}
	requests.Wait()
	liftLimit()

	var topic *kafkaread.Topic
	for leader, batches := range byLeader {
		topic = batches[0].transfer.Topic
		s.noteThrottle(batches[0].throttle)
		if errors.Is(batches[0].err, errTooLate) {
			s.reconnect(ctx, leader)
		}
		for _, batch := range batches {
			err = cmp.Or(err, s.applyResponse(ctx, batch))
		}
	}
	if err != nil && ctx.Err() == nil {
		return cmp.Or(s.Client.Refresh(ctx, topic), err)
	}
	return err
}

func (s *Sender) noteThrottle(throttle time.Duration) {
	if until := time.Now().Add(throttle); until.After(s.throttledUntil) {
		s.throttledUntil = until
	}
}

// nextCopies returns the copies for the next batch of a transfer.
func (s *Sender) nextCopies(t *Transfer) []Copy {
	unsent := t.Copies[len(t.Offsets):]
	var uncompressed []*kgo.Record
	for _, c := range unsent[:min(len(unsent), s.BatchRecords)] {
		if c.Codec != kgo.CodecNone || t.sendsSingly {
			break
		}
		uncompressed = append(uncompressed, c.Record)
	}

	count := max(CountFittingInBatch(uncompressed, s.BatchBytes), 1)
	return unsent[:count]
}

// produce sets the result of each batch.
func (s *Sender) produce(ctx context.Context, leader int32, batches []*sentBatch) {
	target := batches[0].transfer.Topic
	topic := kmsg.ProduceRequestTopic{Topic: target.Name, TopicID: target.ID}
	for _, batch := range batches {
		partition := kmsg.ProduceRequestTopicPartition{Partition: batch.transfer.Intent.Partition, Records: batch.encoded}
		topic.Partitions = append(topic.Partitions, partition)
		batch.err = kerr.LeaderNotAvailable
	}
	if leader < 0 {
		return
	}

	request := kmsg.NewPtrProduceRequest()
	request.Acks = -1
	request.Topics = []kmsg.ProduceRequestTopic{topic}
	response, err := request.RequestWith(ctx, s.Client.Broker(int(leader)))
	for _, batch := range batches {
		batch.err = cmp.Or(err, errMissingPartition)
		if err != nil || len(response.Topics) != 1 {
			continue
		}
		batch.throttle = throttleOf(response)
		for _, partition := range response.Topics[0].Partitions {
			if partition.Partition == batch.transfer.Intent.Partition {
				batch.baseOffset = partition.BaseOffset
				batch.err = kerr.ErrorForCode(partition.ErrorCode)
			}
		}
	}
}

// reconnect opens the connection for Produce with an empty request. If that is slow, no copy would ever pass the gate.
func (s *Sender) reconnect(ctx context.Context, leader int32) {
	request := kmsg.NewPtrProduceRequest()
	request.Acks = -1
	response, err := request.RequestWith(ctx, s.Client.Broker(int(leader)))
	if err == nil { // otherwise the next round meets the same error
		s.noteThrottle(throttleOf(response))
	}
}

func throttleOf(response *kmsg.ProduceResponse) time.Duration {
	return time.Duration(response.ThrottleMillis) * time.Millisecond
}

var errMissingPartition = errors.New("the response lacks the partition")

func (s *Sender) applyResponse(ctx context.Context, batch *sentBatch) error {
	t := batch.transfer
	switch err := batch.err; {
	case err == nil:
		t.misses = 0
		for i := range batch.records {
			t.Offsets = append(t.Offsets, batch.baseOffset+int64(i))
		}
	case errors.Is(err, kerr.OutOfOrderSequenceNumber), errors.Is(err, kerr.DuplicateSequenceNumber):
		return s.catchUp(ctx, t)
	case produce.Refused(err) && batch.records > 1:
		t.sendsSingly = true
	case produce.Refused(err):
		t.Refusal = err
	default:
		return fmt.Errorf("write to %s/%d: %w", t.Topic.Name, t.Intent.Partition, err)
	}
	return nil
}
