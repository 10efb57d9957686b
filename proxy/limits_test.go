package proxy

import (
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Bytes that cannot be a request close the connection, and are counted by reason. The broker gets none of them.
func TestBadFrames(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		size := func(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }
		for _, c := range []struct {
			name   string
			bytes  []byte
			reason string
		}{
			{"size 0", size(0), "frame"}, {"size 9", append(size(9), make([]byte, 9)...), "frame"},
			{"negative", size(1<<32 - 1), "frame"},
			{"smallest int", size(1 << 31), "frame"}, {"above the limit", size(1<<20 + 1), "frame_limit"},
			{"2 GiB", size(1<<31 - 1), "frame_limit"},
			{"slow header", []byte{0, 0, 0}, "slow"}, {"slow body", shareAck(1, 1, 1)[:40], "slow"},
			{"a version to come", bare(79, 3), "version"}, {"negative version", bare(78, -1), "version"},
		} {
			t.Run(c.name, func(t *testing.T) {
				var atBroker atomic.Int64
				addr := script(t, func(b peer) { n, _ := io.Copy(io.Discard, b); atBroker.Add(n) })
				s := start(t, Config{
					Upstream:      []string{addr},
					MaxFrame:      1 << 20,
					HeaderTimeout: 50 * time.Millisecond,
				}, src)

				client := dial(t, s)
				client.Write(c.bytes)
				if p, err := closedBy(client); err != nil || len(p) > 0 {
					t.Fatalf("got error %v and bytes %x, want a close without a response", err, p)
				}

				testkit.Eventually(t, "counted", func() bool {
					return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues(c.reason)) == 1
				})

				if n := atBroker.Load(); n != 0 {
					t.Errorf("%d bytes reached the broker", n)
				}
			})
		}
	})
}

// Frames of the largest allowed size pass, even one byte at a time.
func TestAnyPace(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		s := start(t, Config{Upstream: []string{script(t, answering(mixedAnswer))}, MaxFrame: 1 << 20}, src)
		c := dial(t, s)
		for _, f := range [][]byte{opaque(1, 30), shareAck(2, 1, 5), produce(3, 9, 1, 100), produce(4, 3, 0, 10)} {
			for i := range f {
				if _, err := c.Write(f[i : i+1]); err != nil {
					t.Fatal(err)
				}
			}
		}

		largest := opaque(4, 1<<20-10)
		if len(largest) != 1<<20+4 {
			t.Fatalf("test frame: got %d bytes, want 1 MiB and the size prefix", len(largest))
		}

		c.Write(largest)
		for _, id := range []int32{1, 2, 3, 4} {
			if f, err := readFrame(c); err != nil || idOf(f, true) != id {
				t.Fatalf("did not get response %d (error: %v)", id, err)
			}
		}
	})
}

// The memory for frames that are held whole is limited for the whole process. Only the connection that needs more is
// closed.
func TestBufferedLimit(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		s := start(t, Config{Upstream: []string{script(t, answering(mixedAnswer))}, MaxBuffered: 1 << 20}, src)
		greedy, modest := dial(t, s), dial(t, s)
		told(greedy, opaque(0, 10))
		told(modest, opaque(0, 10))
		go greedy.Write(shareAck(1, 1, 40_000))

		if _, err := closedBy(greedy); err != nil {
			t.Fatal(err)
		}

		modest.Write(shareAck(2, 1, 7_000))
		if f, err := readFrame(modest); err != nil || idOf(f, true) != 2 {
			t.Fatalf("got error %v and frame %x, want response 2", err, f)
		}

		testkit.Eventually(t, "one end counted", func() bool {
			return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("buffer_limit")) == 1
		})
		testkit.Eventually(t, "held bytes given back", func() bool { return s.limits.bufferedBytes() == 0 })
	})
}

// A client is slow if a single frame stays incomplete for too long. The tests of package relay show who is not slow.
func TestSlowIsAboutOneFrame(t *testing.T) {
	t.Parallel()
	const timeout, step = time.Second, 250 * time.Millisecond
	onBoth(t, func(t *testing.T, src source) {
		t.Parallel()
		begin := func(t *testing.T) (*Server, peer) {
			s := start(t, Config{Upstream: []string{script(t, answering(mixedAnswer))}, HeaderTimeout: timeout}, src)
			c := dial(t, s)
			return s, c
		}

		t.Run("byte after byte", func(t *testing.T) {
			t.Parallel()
			s, c := begin(t)
			go func() {
				for _, b := range shareAck(0, 1, 10) { // takes a minute in total
					if _, err := c.Write([]byte{b}); err != nil {
						return
					}
					time.Sleep(step)
				}
			}()

			if p, err := closedBy(c); err != nil || len(p) > 0 {
				t.Fatalf("got error %v and bytes %x, want a close without a response", err, p)
			}

			testkit.Eventually(t, "counted", func() bool {
				return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("slow")) == 1
			})
		})

		t.Run("after a large frame", func(t *testing.T) {
			t.Parallel()
			s, c := begin(t)
			f := shareAck(7, 1, 25_000)
			go func() {
				c.Write(f)
				rest := f[:100] // the half of the next frame that follows has its own deadline
				c.Write(rest)
			}()

			if f, err := readFrame(c); err != nil || idOf(f, true) != 7 {
				t.Fatal(err)
			}
			if _, err := closedBy(c); err != nil {
				t.Fatal(err)
			}

			testkit.Eventually(t, "counted", func() bool {
				return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("slow")) == 1
			})
		})
	})
}

// Clients that have not logged in may send large frames that never end. That must not affect others: neither answers,
// nor requests of clients that the broker trusts, nor a Produce that is the first request of its connection.
func TestUnauthenticatedLargeFrames(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		metadata := kmsg.NewPtrMetadataResponse()
		metadata.SetVersion(9)
		topic := kmsg.NewMetadataResponseTopic()
		topic.Topic = kmsg.StringPtr("orders")

		for i := range int32(4000) {
			p := kmsg.NewMetadataResponseTopicPartition()
			p.Partition, p.Replicas, p.ISR = i, []int32{1, 2, 3}, []int32{1, 2, 3}
			topic.Partitions = append(topic.Partitions, p)
		}

		metadata.Topics = append(metadata.Topics, topic)
		addr := script(t, answering(func(f []byte) []byte {
			if int16(f[5]) == codec.KeyMetadata {
				return reply(metadata, idOf(f, false))
			}
			return mixedAnswer(f)
		}))

		s := start(t, Config{Upstream: []string{addr}, MaxBuffered: 8 << 20}, src)
		large := shareAck(1, 1, 18_000)
		if len(large) > maxUnauthenticatedFrameBytes {
			t.Fatalf("test frame: got %d bytes, want at most %d", len(large), maxUnauthenticatedFrameBytes)
		}

		honest := dial(t, s)
		told(honest, opaque(0, 10))
		for range 20 {
			c := dial(t, s)
			go c.Write(large[:len(large)-10])
		}

		testkit.Eventually(t, "as much held as may be", func() bool {
			return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("buffer_limit")) == 19 &&
				s.limits.unauthenticated.Used() >= int64(len(large))
		})

		first := dial(t, s)
		for c, f := range map[net.Conn][]byte{
			honest:     large,
			first:      produce(2, 9, 1, 3<<20),
			dial(t, s): request(kmsg.NewPtrMetadataRequest(), 9, 3),
		} {
			go c.Write(f)
			if answer, err := readFrame(c); err != nil || idOf(answer, true) != idOf(f, false) {
				t.Errorf("did not get response %d (error: %v)", idOf(f, false), err)
			}
		}

		tooLarge := dial(t, s)
		go tooLarge.Write(shareAck(1, 1, 40_000))
		if _, err := closedBy(tooLarge); err != nil {
			t.Errorf("oversized frame of an unauthenticated client: got %v, want a close", err)
		}

		testkit.Eventually(t, "counted", func() bool {
			return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("frame_limit")) == 1
		})
	})
}

// A large frame that is held in memory must arrive at a minimum speed.
func TestLargeFrameMinimumSpeed(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		s := start(t, Config{
			Upstream:      []string{script(t, answering(mixedAnswer))},
			HeaderTimeout: 200 * time.Millisecond,
		}, src)

		c := dial(t, s)
		f := shareAck(1, 1, 18_000)
		sent := len(f) - 1000
		c.Write(f[:sent])

		for ; sent < len(f)-1; sent++ {
			if _, err := c.Write(f[sent : sent+1]); err != nil {
				break
			}
			time.Sleep(10 * time.Millisecond) // the speed of the client
		}

		if sent == len(f)-1 {
			t.Error("the proxy waited for the whole slow frame, want an earlier close")
		}

		testkit.Eventually(t, "counted", func() bool {
			return testutil.ToFloat64(s.metrics.connectionsClosed.WithLabelValues("slow")) == 1
		})
	})
}
