package proxy

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// idleMember holds a record. franz-go closes its idle connection, and goes on with its heartbeats.
type idleMember struct {
	t      *testing.T
	broker *kfake.Cluster
	server *Server
	client *kgo.Client
}

func startIdleMember(t *testing.T, options ...kgo.Opt) idleMember {
	t.Helper()
	m := idleMember{t: t, broker: cluster(t, 1, "orders", "empty")}
	m.broker.SetGroupConfigs("billing", map[string]string{
		"share.auto.offset.reset":     "earliest",
		"share.heartbeat.interval.ms": "200",
	})

	m.server = start(t, Config{Upstream: m.broker.ListenAddrs()}, nil)
	options = append(options, kgo.SeedBrokers(m.server.Addr()), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
		kgo.ConnIdleTimeout(time.Second), kgo.MaxConcurrentFetches(0), kgo.FetchMaxWait(100*time.Millisecond))
	m.client = client(t, options...)
	if err := m.client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "the record", func() bool { return m.poll() > 0 })
	return m
}

func (m idleMember) poll() int {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Second)
	defer cancel()
	return m.client.PollFetches(ctx).NumRecords()
}

func (m idleMember) isAbsent() bool {
	return gaugeSum(m.t, m.server.metrics.ages, "ackproxy_share_absent_seconds", "billing") > 0
}

func TestHangingMemberIsAbsent(t *testing.T) {
	t.Parallel()
	member := startIdleMember(t)
	testkit.Eventually(t, "the absence", member.isAbsent)
	testkit.Eventually(t, "its end", func() bool {
		member.poll()
		return !member.isAbsent()
	})
}

// abandoningConn sends a last request before it closes, if it has carried a ShareFetch.
type abandoningConn struct {
	net.Conn
	hasFetched atomic.Bool
	abandoned  *atomic.Bool
}

func (c *abandoningConn) Write(frame []byte) (int, error) {
	if len(frame) >= 6 && kmsg.Key(binary.BigEndian.Uint16(frame[4:])) == kmsg.ShareFetch {
		c.hasFetched.Store(true)
	}
	return c.Conn.Write(frame)
}

func (c *abandoningConn) Close() error {
	if c.hasFetched.Load() {
		slow := kmsg.NewPtrFetchRequest() // the broker waits for records
		slow.MaxWaitMillis = 1000
		slow.MinBytes = 1
		slow.Topics = []kmsg.FetchRequestTopic{{Topic: "empty", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: 0}}}}
		_, err := c.Conn.Write(request(slow, 4, 1<<20))
		c.abandoned.Store(err == nil)
	}
	return c.Conn.Close()
}

// Such a member has given up on a silent broker, and may go on through another replica of a gateway.
func TestMemberThatAbandonsARequestIsNotAbsent(t *testing.T) {
	t.Parallel()
	var abandoned atomic.Bool
	member := startIdleMember(t, kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &abandoningConn{Conn: c, abandoned: &abandoned}, nil
	}))
	testkit.Eventually(t, "the abandoned request", abandoned.Load)

	var heartbeats atomic.Int32
	member.broker.ControlKey(int16(kmsg.ShareGroupHeartbeat), func(kmsg.Request) (kmsg.Response, error, bool) {
		heartbeats.Add(1)
		return nil, nil, false
	})
	testkit.Eventually(t, "heartbeats after the close", func() bool { return heartbeats.Load() >= 2 })
	if member.isAbsent() {
		t.Error("the member counts as hanging")
	}
}
