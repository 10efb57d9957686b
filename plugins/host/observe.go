package host

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/plugins/internal/wire"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// Limits of the queue of outcomes, and of a batch.
const (
	maxOutcomes     = 16 << 10
	maxOutcomeBytes = 64 << 20
	outcomeCost     = 1 << 10 // estimated memory of an outcome, without its frame, decision and answer, in bytes
	rowCost         = 64      // in bytes
	maxBatch        = 256
	maxBatchBytes   = 1 << 20
	linger          = 2 * time.Millisecond // wait for more outcomes in a batch
	nameWait        = 2 * time.Second      // wait for the name of a topic
)

// outcomes is the queue of outcomes for a plugin. It survives restarts of the process.
type outcomes struct {
	queue       chan *policy.Outcome
	bytes       atomic.Int64
	taken       atomic.Uint64
	dropped     atomic.Uint64
	failed      atomic.Uint64 // part of confirmed
	unconfirmed atomic.Int64  // sent to the present process, and not confirmed
	refusing    atomic.Bool   // the plugin cannot start
	told        uint64        // part of dropped that the plugin knows about; only the sending goroutine uses it
}

func newOutcomes() *outcomes { return &outcomes{queue: make(chan *policy.Outcome, maxOutcomes)} }

// cost returns the memory of an outcome, in bytes. It does not change while the outcome is held.
func cost(o *policy.Outcome) int64 {
	return int64(len(o.Request.Frame)) + int64(o.Decision.Size()) + rowCost*int64(len(o.Reply.Partitions)) + outcomeCost
}

// add must not block, because it runs on the event loop of a connection.
func (q *outcomes) add(o *policy.Outcome) {
	if q.refusing.Load() {
		q.dropped.Add(1)
		return
	}
	n := cost(o)
	if q.bytes.Add(n) > maxOutcomeBytes {
		q.bytes.Add(-n)
		q.dropped.Add(1)
		return
	}
	o.Retain()
	select {
	case q.queue <- o:
	default:
		q.release(o)
		q.dropped.Add(1)
	}
}

func (q *outcomes) release(o *policy.Outcome) {
	q.bytes.Add(-cost(o))
	o.Release()
}

// crowded reports whether an eighth of the queue is in use.
func (q *outcomes) crowded() bool {
	return len(q.queue) > maxOutcomes/8 || q.bytes.Load() > maxOutcomeBytes/8
}

// drop empties the queue.
func (q *outcomes) drop() {
	for {
		select {
		case o := <-q.queue:
			q.release(o)
			q.dropped.Add(1)
		default:
			return
		}
	}
}

// observation is one stream of outcomes. runSendLoop and receiveConfirmations serve it, and end with it.
type observation struct {
	*outcomes
	stream  grpc.BidiStreamingClient[policyv1.ObserveRequest, policyv1.ObserveResponse]
	ended   <-chan struct{} // from the session
	closing <-chan struct{} // from the plugin: send the rest of the queue, and stop
	wants   wants

	topicName func(codec.UUID) (string, bool) // may be nil

	batch *policyv1.ObserveRequest
	size  int
	sent  atomic.Uint64 // number of outcomes
	took  uint64        // outcomes that the plugin has confirmed; only receiveConfirmations uses it
}

// send sends batches until the session ends or the plugin is closed.
func (v *observation) send() {
	v.batch = &policyv1.ObserveRequest{}
	for {
		select {
		case o := <-v.queue:
			if v.add(o) != nil || v.gather() != nil || v.flush() != nil {
				return
			}
		case <-v.closing:
			for len(v.queue) > 0 {
				if v.add(<-v.queue) != nil {
					return
				}
			}
			v.flush()
			v.stream.CloseSend()
			return
		case <-v.ended:
			return
		}
	}
}

// gather adds the outcomes that come during batchLinger.
func (v *observation) gather() error {
	t := time.NewTimer(linger)
	defer t.Stop()
	for len(v.batch.Outcomes) > 0 {
		select {
		case o := <-v.queue:
			if err := v.add(o); err != nil {
				return err
			}
		case <-t.C:
			return nil
		case <-v.ended:
			return nil
		}
	}
	return nil
}

// add translates and releases an outcome. If the batch is full, it is sent.
func (v *observation) add(o *policy.Outcome) error {
	if err := v.awaitNames(o); err != nil {
		v.release(o)
		v.dropped.Add(1)
		return err
	}
	m, err := wire.FromOutcome(o, v.wants.frame)
	v.nameTopics(m)
	v.release(o)
	n := 0
	if err == nil {
		n = proto.Size(m) + envelope
	}
	if err != nil || n > v.wants.message-envelope {
		v.dropped.Add(1)
		return nil
	}
	if v.size+n > min(maxBatchBytes, v.wants.message-envelope) {
		if err := v.flush(); err != nil {
			v.dropped.Add(1)
			return err
		}
	}
	v.batch.Outcomes = append(v.batch.Outcomes, m)
	v.size += n
	if len(v.batch.Outcomes) == maxBatch {
		return v.flush()
	}
	return nil
}

// awaitNames waits until the names of an outcome's topics are known, at most until nameWait after the answer. Outcomes
// keep their order, so later ones wait, too. The wait ends early rather than let the queue overflow.
func (v *observation) awaitNames(o *policy.Outcome) error {
	for v.lacksName(o) && time.Since(o.Reply.Received) < nameWait && !v.crowded() {
		if err := v.flush(); err != nil {
			return err
		}
		select {
		case <-time.After(linger):
		case <-v.closing:
			return nil
		case <-v.ended:
			return nil
		}
	}
	return nil
}

// lacksName reports whether an outcome acknowledges records of a topic whose name is not known, but may still come.
func (v *observation) lacksName(o *policy.Outcome) bool {
	const mostTopics = 64 // finding a code takes a pass over the answer, and clients can name any number of topics
	if v.topicName == nil || o.Request.Topics.Len() > mostTopics {
		return false
	}
	for topic := range o.Request.Topics.All() {
		if _, known := v.topicName(topic.TopicID); known {
			continue
		}
		for p := range topic.Partitions.All() {
			if p.Batches.Len() == 0 {
				continue
			}
			code, _ := o.Reply.Code(topic.TopicID, p.PartitionIndex)
			if !topicname.Denied(code) {
				return true
			}
			break // the code concerns the whole topic
		}
	}
	return false
}

// nameTopics adds missing topic names. m may be nil.
func (v *observation) nameTopics(m *policyv1.Outcome) {
	if v.topicName == nil {
		return
	}
	for _, p := range m.GetRequest().GetPartitions() {
		if name, ok := v.topicName(codec.UUID(p.GetTopicId())); ok {
			p.Topic = strings.ToValidUTF8(name, "\uFFFD")
		}
	}
}

func (v *observation) flush() error {
	dropped := v.dropped.Load()
	if len(v.batch.Outcomes) == 0 && dropped == v.told { // a loss is reported even if no outcome follows it
		return nil
	}
	v.batch.Dropped = dropped - v.told
	v.told = dropped
	v.unconfirmed.Add(int64(len(v.batch.Outcomes)))
	v.sent.Add(uint64(len(v.batch.Outcomes)))
	batch := v.batch
	v.batch = &policyv1.ObserveRequest{}
	v.size = 0
	return v.stream.Send(batch)
}

// receive reads the confirmations until the stream ends. It returns why the stream ended, or nil if it was closed
// normally.
func (v *observation) receive() error {
	for {
		m, err := v.stream.Recv()
		select {
		case <-v.closing:
			if errors.Is(err, io.EOF) {
				return nil
			}
		default:
		}
		if errors.Is(err, io.EOF) {
			return errors.New("the plugin ended its stream of outcomes")
		}
		if err != nil {
			return fmt.Errorf("its stream of outcomes: %w", err)
		}
		if took := min(m.GetTaken(), v.sent.Load()); took > v.took {
			v.unconfirmed.Add(-int64(took - v.took))
			v.failed.Add(min(m.GetFailed(), took-v.took))
			v.taken.Add(took - v.took)
			v.took = took
		}
	}
}

// settle counts unconfirmed outcomes as dropped. Call it when runSendLoop and receiveConfirmations have returned.
func (v *observation) settle() {
	v.unconfirmed.Store(0)
	v.dropped.Add(v.sent.Load() - v.took + uint64(len(v.batch.Outcomes)))
}
