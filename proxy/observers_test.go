package proxy

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// callLog is an observer that records which of its methods are called.
type callLog struct {
	mu    sync.Mutex
	calls []string
}

func (l *callLog) add(method string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, method)
}

func (l *callLog) sorted() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Sorted(slices.Values(l.calls))
}

func (l *callLog) Delivered(*policy.Delivery) { l.add("Delivered") }
func (l *callLog) Deciding(*policy.Outcome)   { l.add("Deciding") }
func (l *callLog) Observe(*policy.Outcome)    { l.add("Observe") }
func (l *callLog) Lapsed(*policy.Lapse)       { l.add("Lapsed") }

func (l *callLog) Intend(*policy.Outcome) error {
	l.add("Intend")
	return nil
}

// A member gets a record from each of two topics, accepts one, and closes its connection.
func TestEveryObserverGetsEveryEvent(t *testing.T) {
	t.Parallel()
	waiting := fixed{
		waits:  true,
		budget: testkit.Patience,
		decide: func(context.Context, *policy.Request) (policy.Verdict, error) { return policy.Verdict{}, nil },
	}
	first, last := new(callLog), new(callLog)
	d := connect(t, Config{
		Policies:  chainOf(t, policy.FailClose, waiting),
		Observers: []policy.Observer{first, new(recorder), last},
	}, nil)

	d.exchange(shareFetch(1, 0), reply(delivery(0, ordersID, codec.UUID{2}), 1))
	d.exchange(shareAck(2, 1, 1), shareAckReply(2, 0))
	d.client.Close()
	d.broker.Close()
	testkit.Eventually(t, "the connection's end", func() bool { return d.srv.open() == 0 })

	want := []string{"Deciding", "Delivered", "Delivered", "Intend", "Lapsed", "Observe"}
	for name, observer := range map[string]*callLog{"first": first, "last": last} {
		if got := observer.sorted(); !slices.Equal(got, want) {
			t.Errorf("the %s observer got %v, want %v", name, got, want)
		}
	}
}

func TestObserversGetTheResultOfEachPartition(t *testing.T) {
	t.Parallel()
	type results = []kmsg.ShareAcknowledgeResponseTopicPartition
	seen := new(recorder)
	d := connect(t, Config{Observers: []policy.Observer{seen}}, nil)
	d.exchange(shareAck(1, 1, 1), reply(&kmsg.ShareAcknowledgeResponse{
		Version: 1,
		Topics: []kmsg.ShareAcknowledgeResponseTopic{
			{TopicID: ordersID, Partitions: results{{}, {Partition: 1, ErrorCode: 121}}},
			{TopicID: codec.UUID{2}, Partitions: results{{ErrorCode: 56}}},
		},
	}, 1))

	testkit.Eventually(t, "the outcome", func() bool { return len(seen.seen()) == 1 })
	want := []policy.PartitionResult{
		{TopicID: ordersID},
		{TopicID: ordersID, Partition: 1, ErrorCode: 121},
		{TopicID: codec.UUID{2}, ErrorCode: 56},
	}
	if got := seen.seen()[0].Reply.Partitions; !slices.Equal(got, want) {
		t.Errorf("results: got %+v, want %+v", got, want)
	}
}
