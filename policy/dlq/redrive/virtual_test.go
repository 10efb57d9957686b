package redrive

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// virtualRig is a cluster in virtual time, where a run can wait for minutes.
type virtualRig struct {
	t       *testing.T
	network kfake.VirtualNetwork
	cluster *kfake.Cluster
	opts    []kgo.Opt
	client  *kgo.Client
}

func inVirtualTime(t *testing.T, test func(r *virtualRig)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &virtualRig{t: t}
		r.cluster = testkit.Broker(t, kfake.NumBrokers(2), kfake.Ports(9092, 9093), kfake.ListenFn(r.network.Listen),
			kfake.SeedTopics(3, "orders", "retry", "dlq.orders"))
		r.opts = []kgo.Opt{kgo.SeedBrokers(r.cluster.ListenAddrs()...), kgo.Dialer(r.network.DialContext)}
		r.client = r.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		test(r)
	})
}

func (r *virtualRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *virtualRig) newClient(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, r.opts...)...)
	r.check(err)
	r.t.Cleanup(client.Close)
	return client
}

// putLetters writes the dead letters of some offsets. With a step of 3, they share a partition.
func (r *virtualRig) putLetters(first, count, step int) {
	var records []*kgo.Record
	for i := range count {
		records = append(records, dead(first+i*step, func(l *letter.Letter) {
			l.TopicID = codec.UUID(r.cluster.TopicInfo("orders").TopicID)
			l.Source.Key = l.Source.Value
		}))
	}
	put(r.t, r.client, records...)
}

func (r *virtualRig) options(terms ...string) Options {
	filter, err := ParseFilter(terms)
	r.check(err)
	return Options{Client: r.opts, Topic: "dlq.orders", Filter: filter}
}

// replay fails unless a run replays so many records, and leaves none.
func (r *virtualRig) replay(o Options, want int64) Result {
	r.t.Helper()
	result, err := Run(r.t.Context(), o)
	if err != nil || result.Redriven != want || result.Unsettled() != 0 || !result.Done {
		r.t.Fatalf("got %+v, %v; want %d replayed, and none left", result, err, want)
	}
	return result
}

func (r *virtualRig) discard(terms ...string) {
	_, err := Discard(r.t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.options(terms...).Filter})
	r.check(err)
}

// states returns the state of each dead letter, by its offset in the source topic.
func (r *virtualRig) states() map[int64]string {
	inspector, err := NewInspector(r.t.Context(), r.opts, func(string) {})
	r.check(err)
	states := map[int64]string{}
	r.check(inspector.Read(r.t.Context(), ReadOptions{Client: r.opts, Topics: []string{"dlq.orders"}},
		func(l *Letter, _ *kgo.Record, _ bool) { states[l.SourceOffset] = l.State }))
	return states
}

func (r *virtualRig) wantStates(want map[string]int) {
	r.t.Helper()
	got := map[string]int{}
	for _, state := range r.states() {
		got[state]++
	}
	for _, state := range states {
		if got[state] != want[state] {
			r.t.Fatalf("states: got %v, want %v", got, want)
		}
	}
}

// arrived returns what a reader with the default isolation gets, and fails if the topic has a transaction marker.
func (r *virtualRig) arrived(topic string) []*kgo.Record {
	r.t.Helper()
	records := all(r.t, r.opts, topic)
	var offsets int64
	for partition := range int32(3) {
		info := r.cluster.PartitionInfo(topic, partition)
		offsets += info.HighWatermark - info.LogStartOffset
	}
	if offsets != int64(len(records)) {
		r.t.Fatalf("%s has %d offsets for %d committed records", topic, offsets, len(records))
	}
	return records
}

// link is the network of one process. It breaks once a chosen request has been sent, whose response is then lost.
type link struct {
	rig *virtualRig
	// breaksAt says for how long the link breaks after a request, or 0.
	breaksAt func(request []byte) time.Duration

	mu        sync.Mutex
	downUntil time.Time
	bytesRead int
}

const forever = 1000 * time.Hour

func (l *link) options() []kgo.Opt {
	return []kgo.Opt{kgo.SeedBrokers(l.rig.cluster.ListenAddrs()...), kgo.Dialer(l.dial)}
}

func (l *link) isDown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.downUntil)
}

func (l *link) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if l.isDown() {
		return nil, io.ErrUnexpectedEOF
	}
	conn, err := l.rig.network.DialContext(ctx, network, address)
	return &linkConn{Conn: conn, link: l}, err
}

type linkConn struct {
	net.Conn
	link *link
}

func (c *linkConn) Write(request []byte) (int, error) {
	l := c.link
	if l.isDown() {
		return 0, io.EOF
	}

	l.mu.Lock()
	if l.breaksAt != nil {
		if outage := l.breaksAt(request); outage > 0 {
			l.downUntil = time.Now().Add(outage)
		}
	}
	l.mu.Unlock()
	return c.Conn.Write(request)
}

func (c *linkConn) Read(response []byte) (int, error) {
	n, err := c.Conn.Read(response)
	if c.link.isDown() {
		return 0, io.EOF
	}
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	c.link.bytesRead += n
	return n, err
}

func isRequest(request []byte, key kmsg.Key) bool {
	return len(request) > 6 && kmsg.Key(binary.BigEndian.Uint16(request[4:])) == key
}

// breakAfterCopies is for link.breaksAt.
func breakAfterCopies(requests int, outage time.Duration) func([]byte) time.Duration {
	return func(request []byte) time.Duration {
		if !isRequest(request, kmsg.Produce) || !bytes.Contains(request, []byte(letter.HeaderHops)) {
			return 0
		}
		if requests--; requests == 0 {
			return outage
		}
		return 0
	}
}

// start begins a run on a link of its own, and returns once that has broken. wait returns the run's error.
func (r *virtualRig) start(o Options, breaksAt func([]byte) time.Duration) (wait func() error) {
	l := &link{rig: r, breaksAt: breaksAt}
	o.Client = l.options()
	done := make(chan error, 1)
	go func() {
		_, err := Run(r.t.Context(), o)
		done <- err
	}()

	wait = sync.OnceValue(func() error { return <-done })
	r.t.Cleanup(func() { _ = wait() })
	for !l.isDown() && len(done) == 0 {
		time.Sleep(10 * time.Millisecond)
	}
	return wait
}

// killAfter leaves an intent of which so many copies have arrived.
func (r *virtualRig) killAfter(o Options, copies int) {
	r.start(o, breakAfterCopies(copies, forever))
}

func (r *virtualRig) refuseCopiesOf(offset string) interface{ Remove() } {
	return r.cluster.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.InvalidRecord, Count: -1,
		When: func(request kmsg.Request) bool {
			return bytes.Contains(request.(*kmsg.ProduceRequest).Topics[0].Partitions[0].Records, []byte("/0/"+offset))
		},
	})
}
