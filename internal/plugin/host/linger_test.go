package host

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// acceptOf returns a routine outcome for two partitions. edit changes the last partition's batch.
func acceptOf(offset int64, edit func(*codec.AckBatch)) *policy.Outcome {
	now := time.Now()
	o := &policy.Outcome{Request: policy.Request{Conn: &policy.Conn{}, SessionEpoch: 1, Received: now}}
	topic := codec.AckTopic{TopicID: codec.UUID{1}}
	for index := range int32(2) {
		batch := codec.AckBatch{FirstOffset: offset, LastOffset: offset + 1, Types: []byte{byte(policy.Accept)}}
		if index == 1 && edit != nil {
			edit(&batch)
		}
		partition := codec.AckPartition{PartitionIndex: index}
		partition.Batches.Append(batch)
		topic.Partitions.Append(partition)

		held := policy.Held{TopicID: topic.TopicID, Partition: index}
		for _, at := range []int64{offset, offset + 1} {
			held.Acquired = append(held.Acquired,
				policy.Acquisition{First: at, Last: at, DeliveryCount: 1, LockUntil: now.Add(time.Second)})
		}
		o.Request.Held = append(o.Request.Held, held)
		o.Reply.Partitions = append(o.Reply.Partitions, policy.PartitionResult{TopicID: topic.TopicID, Partition: index})
	}
	o.Request.Topics.Append(topic)
	return o
}

func TestOnlyPlainAcceptsAreRoutine(t *testing.T) {
	if o := acceptOf(5, nil); !isRoutineOutcome(o) {
		t.Fatal("a plain Accept is not routine")
	}

	for name, edit := range map[string]func(*codec.AckBatch){
		"a Release":                 func(b *codec.AckBatch) { b.Types = []byte{1, 2} },
		"a Reject":                  func(b *codec.AckBatch) { b.Types = []byte{3} },
		"a Renew":                   func(b *codec.AckBatch) { b.Types = []byte{4} },
		"an earlier, unseen offset": func(b *codec.AckBatch) { b.FirstOffset-- },
		"a later, unseen offset":    func(b *codec.AckBatch) { b.LastOffset++ },
	} {
		if isRoutineOutcome(acceptOf(5, edit)) {
			t.Errorf("%s is routine", name)
		}
	}

	for name, edit := range map[string]func(*policy.Outcome){
		"a redelivery":      func(o *policy.Outcome) { o.Request.Held[1].Acquired[1].DeliveryCount = 2 },
		"an expired lock":   func(o *policy.Outcome) { o.Request.Held[1].Acquired[1].LockUntil = o.Request.Received },
		"an unknown lock":   func(o *policy.Outcome) { o.Request.Held[1].Acquired[1].LockUntil = time.Time{} },
		"no delivery":       func(o *policy.Outcome) { o.Request.Held = o.Request.Held[:1] },
		"a refusal":         func(o *policy.Outcome) { o.Reply.Partitions[1].ErrorCode = 121 },
		"no result":         func(o *policy.Outcome) { o.Reply.Partitions = o.Reply.Partitions[:1] },
		"no response":       func(o *policy.Outcome) { o.Reply.State = policy.Lost },
		"a closed session":  func(o *policy.Outcome) { o.Request.SessionEpoch = -1 },
		"a transaction":     func(o *policy.Outcome) { o.Request.Carrier = policy.TxnShareAcknowledge },
		"a delay":           func(o *policy.Outcome) { o.Decision = &policy.Decision{DelayForward: time.Second} },
		"a dead letter":     func(o *policy.Outcome) { o.Decision = &policy.Decision{DeadLetters: make([]policy.DeadLetter, 1)} },
		"an unreadable one": func(o *policy.Outcome) { o.Kind = policy.Undecodable },
	} {
		o := acceptOf(5, nil)
		edit(o)
		if isRoutineOutcome(o) {
			t.Errorf("%s is routine", name)
		}
	}
}

// recordingStream notes when each event was sent.
type recordingStream struct {
	grpc.BidiStreamingClient[policyv1.ObserveRequest, policyv1.ObserveResponse]
	batches int
	offsets []int64
	sentAt  []time.Time
}

func (r *recordingStream) Send(batch *policyv1.ObserveRequest) error {
	r.batches++
	for _, event := range batch.Outcomes {
		acquired := slices.Concat(event.GetDelivery().GetAcquired(), event.GetLapse().GetDelivery().GetAcquired())
		for _, partition := range event.GetRequest().GetPartitions() {
			acquired = partition.GetAcquired()
		}
		r.offsets = append(r.offsets, acquired[0].GetFirst())
		r.sentAt = append(r.sentAt, time.Now())
	}
	return nil
}

func TestOnlyRoutineEventsWait(t *testing.T) {
	leaseOf := func(offset int64, count int16, isLapse bool) *leaseEvent {
		acquired := []policy.Acquisition{{First: offset, Last: offset, DeliveryCount: count}}
		delivery := policy.Delivery{Client: &policy.Client{Conn: &policy.Conn{}}, Acquired: acquired}
		return &leaseEvent{Lapse: policy.Lapse{Delivery: delivery}, isLapse: isLapse}
	}
	reject := func(b *codec.AckBatch) { b.Types = []byte{byte(policy.Reject)} }
	const events = 207

	for name, c := range map[string]struct {
		gap        time.Duration
		last       func(*outcomeQueue)
		maxBatches int
		maxWait    time.Duration
	}{
		"quiet":        {gap: 150 * time.Millisecond, maxBatches: events, maxWait: batchLinger},
		"steady":       {gap: 5 * time.Millisecond, maxBatches: 15, maxWait: steadyInterval},
		"a Reject":     {last: func(q *outcomeQueue) { q.enqueueOrDrop(acceptOf(events, reject)) }},
		"a redelivery": {last: func(q *outcomeQueue) { q.enqueueOrDropLease(leaseOf(events, 2, false)) }},
		"a delivery for a plugin that decides": {last: func(q *outcomeQueue) {
			p := &Plugin{outcomes: q}
			p.capabilities.Store(&capabilities{decides: true, observesDeliveries: true})
			p.Delivered(&leaseOf(events, 1, false).Delivery)
		}},
		"a lapse": {last: func(q *outcomeQueue) { q.enqueueOrDropLease(leaseOf(events, 1, true)) }},
	} {
		if c.last != nil {
			c.gap, c.maxBatches, c.maxWait = 5*time.Millisecond, 15, steadyInterval
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				sent, ended := &recordingStream{}, make(chan struct{})
				s := &outcomeStream{outcomeQueue: newOutcomeQueue(), stream: sent, ended: ended}
				s.capabilities = capabilities{maxMessageBytes: 1 << 20, observesDeliveries: true, observesLapses: true}
				go s.runSendLoop()

				var queuedAt []time.Time
				for offset := range int64(events) {
					queuedAt = append(queuedAt, time.Now())
					if offset%2 == 0 {
						s.enqueueOrDropLease(leaseOf(offset, 1, false))
					} else {
						s.enqueueOrDrop(acceptOf(offset, nil))
					}
					time.Sleep(c.gap)
				}
				if c.last != nil {
					queuedAt = append(queuedAt, time.Now())
					c.last(s.outcomeQueue)
				}
				time.Sleep(time.Second)
				close(ended)
				synctest.Wait()

				if len(sent.offsets) != len(queuedAt) || !slices.IsSorted(sent.offsets) || sent.batches > c.maxBatches {
					t.Fatalf("got %d batches with %v, want at most %d, with all events in order", sent.batches, sent.offsets, c.maxBatches)
				}
				for i, at := range queuedAt {
					if wait := sent.sentAt[i].Sub(at); wait > c.maxWait || (i == events && wait > 0) {
						t.Errorf("event %d has waited %v", i, wait)
					}
				}
			})
		})
	}
}
