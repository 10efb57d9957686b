package kafkaread

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

type rig struct {
	*testing.T
	cluster *kfake.Cluster
	client  *Client
	topic   *Topic
}

// newRig returns a topic with 20 batches of one record each.
func newRig(t *testing.T, timeout time.Duration, options ...kgo.Opt) *rig {
	t.Parallel()
	r := &rig{T: t}
	var err error
	r.cluster = testkit.Broker(t, kfake.NumBrokers(2), kfake.SeedTopics(1, "orders"))
	r.client, err = newClient(timeout, append(options, kgo.SeedBrokers(r.cluster.ListenAddrs()...)))
	r.must(err)
	t.Cleanup(r.client.Close)

	for range 20 {
		value := make([]byte, 4000)
		rand.Read(value)
		r.must(r.client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: value}).FirstErr())
	}

	r.topic, err = r.client.Describe(t.Context(), "orders")
	r.must(err)
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) count(c *Cursor) (n int, err error) {
	err = c.Each(r.Context(), func(*kgo.Record) error { n++; return nil })
	return n, err
}

func (r *rig) expect(c *Cursor, want int) {
	r.Helper()
	if n, err := r.count(c); n != want || err != nil {
		r.Fatalf("%d records, want %d: %v", n, want, err)
	}
}

// The delays add up to more than the time-out, and only a small fetch passes.
func TestQuota(t *testing.T) {
	r := newRig(t, 2*time.Second)
	r.cluster.ControlKey(int16(kmsg.Fetch), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		answer := q.ResponseKind().(*kmsg.FetchResponse)
		answer.ThrottleMillis = 1000
		return answer, nil, q.(*kmsg.FetchRequest).MaxBytes > 10_000
	})
	r.expect(r.client.Cursor(r.topic, 0, 0, 20), 20)
}

type slowConn struct {
	net.Conn
	slow *atomic.Bool
}

func (c slowConn) Read(p []byte) (int, error) {
	if c.slow.Load() {
		time.Sleep(50 * time.Millisecond)
		p = p[:min(len(p), 1000)]
	}
	return c.Conn.Read(p)
}

// The one answer takes four seconds.
func TestSlowLink(t *testing.T) {
	var slow atomic.Bool
	r := newRig(t, 2*time.Second, kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return slowConn{conn, &slow}, err
	}))
	slow.Store(true)
	r.expect(r.client.Cursor(r.topic, 0, 0, 20), 20)
}

func TestLeaderMoves(t *testing.T) {
	r := newRig(t, Timeout)
	r.must(r.cluster.MoveTopicPartition("orders", 0, 1-r.topic.Leaders[0]))
	r.expect(r.client.Cursor(r.topic, 0, 3, 10), 7)
}

func TestRecordsVanishAtBothEnds(t *testing.T) {
	r := newRig(t, Timeout)
	r.must(r.cluster.DeleteRecords("orders", 0, 5))
	c := r.client.Cursor(r.topic, 0, 0, 30)
	r.expect(c, 15)
	if c.Expired != 5 || c.End != 20 {
		t.Errorf("got %d expired offsets and the end %d, want 5 and 20", c.Expired, c.End)
	}
	r.expect(r.client.Cursor(r.topic, 0, 0, 3), 0)
	r.expect(r.client.Cursor(r.topic, 0, 25, 30), 0)
}

func TestTopicDeleted(t *testing.T) {
	r := newRig(t, Timeout)
	r.must(r.cluster.DeleteTopic("orders"))
	if _, err := r.count(r.client.Cursor(r.topic, 0, 0, 20)); !errors.Is(err, ErrTopicDeleted) {
		t.Error(err)
	}
	r.must(r.cluster.CreateTopic("orders", 1, nil))
	if _, err := r.count(r.client.Cursor(r.topic, 0, 0, 20)); !errors.Is(err, ErrTopicDeleted) {
		t.Error(err)
	}
}

func TestGivesUpWithoutProgress(t *testing.T) {
	r := newRig(t, 2*time.Second)
	r.cluster.ControlKey(int16(kmsg.Fetch), func(q kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		answer := q.ResponseKind().(*kmsg.FetchResponse)
		answer.ErrorCode = kerr.KafkaStorageError.Code
		return answer, nil, true
	})
	if _, err := r.count(r.client.Cursor(r.topic, 0, 0, 20)); !errors.Is(err, kerr.KafkaStorageError) {
		t.Error(err)
	}
}
