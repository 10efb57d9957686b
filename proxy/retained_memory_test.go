package proxy

import (
	"bytes"
	"context"
	"io"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// typedAck returns a ShareAcknowledge v1 with n offsets and a type for each. With turns, the types alternate between 1
// and 2. Otherwise all are 1.
func typedAck(id int32, n int, turns bool) []byte {
	types := bytes.Repeat([]byte{1}, n)
	for i := range types {
		if turns {
			types[i] += byte(i % 2)
		}
	}

	r := kmsg.NewPtrShareAcknowledgeRequest()
	group, member := "g", "m"
	r.GroupID, r.MemberID, r.ShareSessionEpoch = &group, &member, 1
	b := kmsg.NewShareAcknowledgeRequestTopicPartitionAcknowledgementBatch()
	b.LastOffset = int64(n - 1)

	for _, one := range types {
		b.AcknowledgeTypes = append(b.AcknowledgeTypes, int8(one))
	}

	part := kmsg.NewShareAcknowledgeRequestTopicPartition()
	part.AcknowledgementBatches = append(part.AcknowledgementBatches, b)
	topic := kmsg.NewShareAcknowledgeRequestTopic()
	topic.TopicID = [16]byte{1}
	topic.Partitions = append(topic.Partitions, part)
	r.Topics = append(r.Topics, topic)
	return request(r, 1, id)
}

func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // the second run also frees what pools held
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// heapAtRest waits until the process has stopped allocating. Before that, the heap also has the garbage of the work in
// progress.
func heapAtRest(t *testing.T) (inUse int64) {
	t.Helper()
	testkit.Eventually(t, "a time without allocations", func() bool {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		time.Sleep(200 * time.Millisecond)
		inUse = heapInUse()
		runtime.ReadMemStats(&after)
		return after.TotalAlloc-before.TotalAlloc < 256<<10
	})
	return inUse
}

// max_buffered limits the memory for unanswered requests. A client that sends many large ones has to wait, and finally
// gets all its responses. Other clients are served in the meantime.
func TestUnansweredRequestsAreBounded(t *testing.T) {
	testenv.Bulk(t)
	const bound, n = 16 << 20, 20
	decides := chainOf(t, policy.FailForward, fixed{
		decide: func(context.Context, *policy.Request) (policy.Verdict, error) { return policy.Verdict{}, nil },
	})
	withholds := chainOf(t, policy.FailForward, fixed{
		decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
			return edit(0, 10, policy.Withhold, 0), nil
		},
	})

	for name, c := range map[string]struct {
		chain *policy.Chain
		size  int
		turns bool
	}{
		"pieces":        {decides, 60_000, true},
		"edited pieces": {withholds, 60_000, true},
		"frames":        {nil, 2 << 20, false},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, src source) {
				answer := make(chan struct{})
				release := sync.OnceFunc(func() { close(answer) })
				defer release()

				// the broker keeps reading, so that data in the kernel's buffers does not matter
				s := start(t, Config{Upstream: []string{script(t, func(c peer) {
					ids := make(chan int32, n+1)
					go func() {
						defer close(ids)
						for f, err := readFrame(c); err == nil; f, err = readFrame(c) {
							ids <- idOf(f, false)
						}
					}()

					for id := range ids {
						if id < 1000 {
							<-answer
						}
						c.Write(shareAckReply(id, 0))
					}
				})}, Policies: c.chain, Observers: []policy.Observer{discard{}}, MaxBuffered: 5 * bound / 2}, src)

				large := typedAck(0, c.size, c.turns)
				before := heapInUse()
				greedy, modest := dial(t, s), dial(t, s)
				told(greedy, shareAck(1000, 1, 3))
				go func() {
					for i := range byte(n) {
						large[11] = i
						if _, err := greedy.Write(large); err != nil {
							return
						}
					}
				}()

				testkit.Eventually(t, "half of the room", func() bool { return s.limits.bufferedBytes() > bound/2 })
				if now := heapAtRest(t) - before; now > 2*bound {
					t.Errorf("%d MiB more on the heap, want at most %d", now>>20, 2*bound>>20)
				}

				modest.Write(shareAck(1000, 1, 3))
				if f, err := readFrame(modest); err != nil || idOf(f, true) != 1000 {
					t.Fatal(err)
				}

				release()
				for i := range int32(n) {
					// for each response: together they take seconds of processor time
					greedy.SetDeadline(time.Now().Add(testkit.Patience))
					if f, err := readFrame(greedy); err != nil || idOf(f, true) != i {
						t.Fatalf("did not get response %d (error: %v)", i, err)
					}
				}
				testkit.Eventually(t, "all given back", func() bool { return s.limits.bufferedBytes() == 0 })
			})
		})
	}
}

// discard is an observer that does nothing.
type discard struct{}

func (discard) Observe(*policy.Outcome) {}

// When a connection ends, the memory of its requests is released. It does not matter whether they are unanswered,
// delayed, or waiting for room.
func TestMemoryIsReleased(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		for name, verdict := range map[string]policy.Verdict{"unanswered": {}, "delayed": {DelayForward: time.Hour}} {
			chain := chainOf(t, policy.FailForward, fixed{
				decide: func(context.Context, *policy.Request) (policy.Verdict, error) { return verdict, nil },
			})
			s := start(t, Config{Upstream: []string{script(t, func(c peer) {
				f, _ := readFrame(c)
				c.Write(echo(f))
				io.Copy(io.Discard, c)
			})}, Policies: chain, MaxBuffered: 40 << 20}, src)

			c := dial(t, s)
			told(c, opaque(0, 10))
			go func() {
				for i := range int32(20) {
					if _, err := c.Write(typedAck(i, 60_000, true)); err != nil {
						return
					}
				}
			}()

			least := int64(3 << 20)
			if verdict.DelayForward == 0 {
				least = 8 << 20
			}

			testkit.Eventually(t, name, func() bool { return s.limits.bufferedBytes() > least })
			s.mu.Lock()
			for c := range s.conns {
				go c.closeWithError(relay.ErrClosed)
			}
			s.mu.Unlock()

			testkit.Eventually(t, name+", given back", func() bool {
				return s.open() == 0 && s.limits.bufferedBytes() == 0
			})
		}
	})
}

// A request that would keep more memory than available closes its connection.
func TestNoRoomToKeep(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		chain := chainOf(t, policy.FailForward, fixed{
			decide: func(context.Context, *policy.Request) (policy.Verdict, error) { return policy.Verdict{}, nil },
		})
		s := start(t, Config{
			Upstream:    []string{script(t, answering(echo))},
			Policies:    chain,
			MaxBuffered: 1 << 20,
		}, src)

		c := dial(t, s)
		go c.Write(typedAck(1, 60_000, true))
		if p, err := closedBy(c); err != nil || len(p) > 0 {
			t.Fatalf("got %d bytes and error %v, want a close without a response", len(p), err)
		}

		testkit.Eventually(t, "counted", func() bool {
			return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("buffer_limit")) == 1
		})
		testkit.Eventually(t, "given back", func() bool { return s.limits.bufferedBytes() == 0 })
	})
}

// The memory of a response is free again once the response has passed, however long the client works on the records.
func TestPassedAnswersAreFreed(t *testing.T) {
	const n, size = 8, 4 << 20
	r := kmsg.NewPtrShareFetchResponse()
	r.SetVersion(2)
	part := kmsg.NewShareFetchResponseTopicPartition()
	part.Records = bytes.Repeat([]byte{0xff}, size)
	part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
		{FirstOffset: 3, LastOffset: 9, DeliveryCount: 1},
	}
	topic := kmsg.NewShareFetchResponseTopic()
	topic.Partitions = append(topic.Partitions, part)
	r.Topics = append(r.Topics, topic)
	want := reply(r, 7)

	chain, err := policy.NewChain(policy.Member{Policy: &looker{records: true}})
	if err != nil {
		t.Fatal(err)
	}

	s := start(t, Config{
		Upstream: []string{script(t, answering(func([]byte) []byte { return want }))},
		Policies: chain,
	}, nil)

	before := heapInUse()
	for range n {
		c := dial(t, s)
		c.Write(shareFetch(7, 0))
		if got, err := readFrame(c); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("got %d bytes and error %v, want the response unchanged", len(got), err)
		}
	}

	if now := heapInUse() - before; now > n*size/2 {
		t.Errorf("heap growth: got %d MiB, want at most %d", now>>20, n*size/2>>20)
	}
}
