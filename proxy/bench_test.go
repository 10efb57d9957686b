package proxy

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
	"github.com/ackproxy/ackproxy/proxy/internal/topology"
)

// nobody is an observer that does nothing.
type nobody struct{}

func (nobody) Observe(*policy.Outcome) {}

// idle is a connection that has only addresses.
type idle struct{ net.Conn }

func (idle) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

// exchanger passes requests and answers through both directors of a connection, without sockets.
type exchanger struct {
	up   *requestHandler
	down *responseHandler
}

func newExchanger(b testing.TB, observers ...policy.Observer) *exchanger {
	s, err := New(Config{Bootstrap: "127.0.0.1:0", Advertise: "127.0.0.1", Observers: observers})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(s.topology.CloseListeners)
	c := newConn(s, s.node(topology.BootstrapNode), idle{}, idle{}, s.getOrCreateBrokerState("b"))
	return &exchanger{&requestHandler{conn: c, half: &c.link.Up}, c.responses}
}

func (e *exchanger) pass(b testing.TB, d relay.Handler, frame []byte) {
	act, err := d.BeginFrame(frame, len(frame))
	if err == nil && act != relay.Forward {
		_, err = d.HandleFrame(frame)
	}
	if err != nil {
		b.Fatal(err)
	}
}

func (e *exchanger) exchange(b testing.TB, request, answer []byte) {
	e.pass(b, e.up, request)
	e.pass(b, e.down, answer)
	e.down.Written(1)
}

// BenchmarkExchange measures the work for one request and its response, without system calls.
func BenchmarkExchange(b *testing.B) {
	for _, bench := range []struct {
		name            string
		request, answer []byte
	}{
		{"opaque", opaque(1, 150), opaqueReply(1, 50)},
		{"ShareAcknowledge", shareAck(1, 1, 1), shareAckReply(1, 0)},
		{"ShareAcknowledge 100 batches", shareAck(1, 1, 100), shareAckReply(1, 0)},
	} {
		b.Run(bench.name, func(b *testing.B) {
			e := newExchanger(b, nobody{})
			b.ReportAllocs()
			for b.Loop() {
				e.exchange(b, bench.request, bench.answer)
			}
		})
	}
}

// BenchmarkAnswers measures the work for answers that the proxy edits or reads.
func BenchmarkAnswers(b *testing.B) {
	metadata, fetch, acks := kmsg.NewPtrMetadataResponse(), kmsg.NewPtrShareFetchResponse(),
		kmsg.NewPtrShareAcknowledgeResponse()
	for id := range int32(3) {
		id, host := id+1, fmt.Sprint("b", id, upstreamHosts)
		metadata.Brokers = append(metadata.Brokers, kmsg.MetadataResponseBroker{NodeID: id, Host: host, Port: 9092})
		acks.NodeEndpoints = append(acks.NodeEndpoints,
			kmsg.ShareAcknowledgeResponseNodeEndpoint{NodeID: id, Host: host, Port: 9092})
	}

	part := kmsg.ShareFetchResponseTopicPartition{Records: make([]byte, 1000)}
	part.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{LastOffset: 9, DeliveryCount: 1}}
	fetch.Topics = []kmsg.ShareFetchResponseTopic{{Partitions: []kmsg.ShareFetchResponseTopicPartition{part}}}
	moved := *fetch
	moved.NodeEndpoints = []kmsg.ShareFetchResponseNodeEndpoint{{NodeID: 1, Host: "b1" + upstreamHosts, Port: 9092}}

	for name, m := range map[string]kmsg.Response{
		"Metadata":                metadata,
		"ShareFetch":              fetch,
		"ShareFetch, moved":       &moved,
		"ShareAcknowledge, moved": acks,
	} {
		b.Run(name, func(b *testing.B) {
			m.SetVersion(codec.MaxVersion(m.Key()))
			frame := reply(m, 1)
			r := &responseHandler{conn: stubConn(stub(b, Config{}))}
			b.ReportAllocs()
			for b.Loop() {
				r.exchange = exchange{key: m.Key(), version: m.GetVersion(), flags: flagRewriteAddresses}
				if _, err := r.HandleFrame(frame); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// Passing on a frame unread needs no allocation.
func TestOpaqueAllocations(t *testing.T) {
	e := newExchanger(t)
	request, answer := opaque(1, 150), opaqueReply(1, 50)
	if got := testing.AllocsPerRun(100, func() { e.exchange(t, request, answer) }); got != 0 {
		t.Errorf("allocations per exchange: got %v, want 0", got)
	}
}
