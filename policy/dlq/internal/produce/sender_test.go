package produce

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// open starts a cluster with a topic, and a Sender for it.
func open(t *testing.T, topic string) (*kfake.Cluster, *Sender) {
	t.Helper()
	c := testkit.Broker(t, kfake.SeedTopics(1, topic))
	small, alone := Clients([]kgo.Opt{kgo.SeedBrokers(c.ListenAddrs()...), kgo.MetadataMinAge(10 * time.Millisecond)},
		64<<20, 32<<20)
	s, err := New(Options{Small: small, Alone: alone, Run: func(f func()) bool { go f(); return true }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return c, s
}

// letter produces a dead letter of the given size, and returns a channel for the result.
func (s *Sender) letter(t *testing.T, topic string, size int) <-chan error {
	result := make(chan error, 1)
	s.Produce(t.Context(), &letter.Record{Topic: topic, Value: make([]byte, size)}, func(_ bool, err error) {
		result <- err
	})
	return result
}

// topics returns how many topics are in use.
func (t *topicLocks) topics() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byTopic)
}

// TestClose: Close ends the turn of a large dead letter that its topic does not accept.
func TestClose(t *testing.T) {
	c, s := open(t, "dlq.orders")
	refused := make(chan struct{}, 1000)
	c.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Produce},
		Err:   kerr.NotEnoughReplicas,
		Count: -1,
		When: func(kmsg.Request) bool {
			refused <- struct{}{}
			return true
		},
	})

	result := s.letter(t, "dlq.orders", 2<<20)
	if <-refused; s.topicLocks.topics() != 1 {
		t.Errorf("locked topics: got %d, want 1", s.topicLocks.topics())
	}

	s.Close()
	if err := <-result; err == nil || s.topicLocks.topics() != 0 {
		t.Errorf("after Close: got %d locked topics and error %v, want 0 and an error", s.topicLocks.topics(), err)
	}
}

// TestMissingTopic: after a dead letter for a missing topic has failed, the client no longer asks for that topic.
func TestMissingTopic(t *testing.T) {
	c, s := open(t, "dlq.orders")
	var asked, others atomic.Int64 // requests since then that name the topic, and that do not
	c.ControlKey(int16(kmsg.Metadata), func(q kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		missing := func(one kmsg.MetadataRequestTopic) bool { return one.Topic != nil && *one.Topic == "dlq.missing" }
		if slices.ContainsFunc(q.(*kmsg.MetadataRequest).Topics, missing) {
			asked.Add(1)
			others.Store(0)
		} else {
			others.Add(1)
		}
		return nil, nil, false
	})

	if err := <-s.letter(t, "dlq.orders", 1); err != nil { // so that the client always has a topic to ask for
		t.Fatal(err)
	}
	if err := <-s.letter(t, "dlq.missing", 1); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Fatal(err)
	}

	testkit.Eventually(t, "ten requests without the topic", func() bool {
		s.batched.getOrCreateClient().ForceMetadataRefresh()
		return asked.Load() > 0 && others.Load() >= 10
	})
}

// TestTurns: each topic has one user at a time, and unused topics are forgotten.
func TestTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var turns topicLocks
		for _, topic := range []string{"a", "b"} {
			if err := turns.lock(t.Context(), topic); err != nil {
				t.Fatal(err)
			}
		}

		gone, cancel := context.WithCancel(t.Context())
		cancel()
		if err := turns.lock(gone, "a"); !errors.Is(err, context.Canceled) {
			t.Errorf("locking a locked topic: got %v, want context.Canceled", err)
		}

		took := false
		go func() {
			if err := turns.lock(t.Context(), "a"); err != nil {
				t.Error(err)
			}
			took = true
		}()

		if synctest.Wait(); took || turns.topics() != 2 {
			t.Errorf("got %d topics, want 2, with the second user still waiting", turns.topics())
		}

		turns.unlock("a")
		if synctest.Wait(); !took {
			t.Error("the waiter did not get the lock after it was released")
		}

		turns.unlock("a")
		if turns.unlock("b"); turns.topics() != 0 {
			t.Errorf("topics after all unlocks: got %d, want 0", turns.topics())
		}
	})
}

// TestCost: a dead letter in its own batch counts twice.
func TestCost(t *testing.T) {
	for size, times := range map[int]int64{
		1000:                        1,
		maxSharedRecordBytes - 1000: 1,
		maxSharedRecordBytes + 1:    2,
		3 << 20:                     2,
	} {
		l := &letter.Record{Topic: "dlq.orders", Value: make([]byte, size)}
		if n := Cost(l); n != times*int64(l.Size())+letterOverheadBytes {
			t.Errorf("Cost of %d bytes: got %d, want %d times the size plus overhead", size, n, times)
		}
	}
}

func TestCompressesOnlyWhatWouldNotFit(t *testing.T) {
	c, s := open(t, "dlq.orders")
	if err := c.CreateTopic("dlq.small", 1, map[string]string{"max.message.bytes": "120000"}); err != nil {
		t.Fatal(err)
	}

	reader, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.ConsumeTopics("dlq.small"))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	for want, value := range map[kgo.CompressionCodecType][]byte{
		kgo.CodecNone: make([]byte, 100_000), kgo.CodecGzip: make([]byte, 2<<20),
		kgo.CodecZstd: testkit.RepeatedNoise(400_000, 40_000),
	} {
		result := make(chan error, 1)
		s.Produce(t.Context(), &letter.Record{Topic: "dlq.small", Value: value}, func(_ bool, err error) {
			result <- err
		})
		if err := <-result; err != nil {
			t.Fatal(err)
		}
		if got := reader.PollFetches(t.Context()).Records()[0].Attrs.CompressionType(); got != uint8(want) {
			t.Errorf("%d bytes have the codec %d, want %d", len(value), got, want)
		}
	}
}
