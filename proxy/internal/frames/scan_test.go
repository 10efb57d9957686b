package frames

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frametest"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// walked reads the body of a response, and returns the result and the tail.
func walked(key, version int16, body []byte) (*Response, *responseTail, error) {
	a := &Response{
		Key:            key,
		Version:        version,
		CollectResults: true,
		Delivered:      &leases.FetchResult{},
		leaders:        []leaderPosition{},
	}

	s := &scanner{buf: body}
	if err := a.scanUpToEndpoints(s); err != nil {
		return nil, nil, err
	}

	t, err := readTail(key, body[s.pos:])
	return a, t, err
}

// readByCodec reads a ShareFetch answer with codec. It returns the reply for observers, and the endpoints.
func readByCodec(m *codec.ShareFetchResponse) (reply policy.Reply, endpoints []endpoint) {
	reply = policy.Reply{
		ErrorCode:     m.ErrorCode,
		ErrorMessage:  string(m.ErrorMessage),
		LockTimeoutMs: m.AcquisitionLockTimeoutMs,
	}

	for topic := range m.Responses.All() {
		for p := range topic.Partitions.All() {
			reply.Partitions = append(reply.Partitions, policy.PartitionResult{
				TopicID:      topic.TopicID,
				Partition:    p.PartitionIndex,
				ErrorCode:    p.AcknowledgeErrorCode,
				ErrorMessage: string(p.AcknowledgeErrorMessage),
			})
		}
	}

	for e := range m.NodeEndpoints.All() {
		endpoints = append(endpoints, endpoint{id: e.NodeID, host: string(e.Host), port: e.Port, rack: e.Rack})
	}
	return reply, endpoints
}

func sameEndpoints(a, b []endpoint) bool {
	return slices.EqualFunc(a, b, func(a, b endpoint) bool {
		return a.id == b.id && a.port == b.port && a.host == b.host && bytes.Equal(a.rack, b.rack) &&
			(a.rack == nil) == (b.rack == nil)
	})
}

// randomize sets every field of a kmsg message to a random value.
func randomize(rnd *rand.Rand, m kmsg.Response) {
	brokers := []frametest.Broker{{ID: 1, Host: "host", Port: 9092}, {ID: -1, Port: -1}, {Host: "h", Port: 1}}
	frametest.Randomize(rnd, reflect.ValueOf(m).Elem(), func() frametest.Broker {
		return brokers[rnd.IntN(len(brokers))]
	})
}

// TestScanShareFetch compares the scanner with codec, for golden frames and for random answers from kmsg.
func TestScanShareFetch(t *testing.T) {
	golden := 0
	for _, g := range frametest.Golden(t) {
		if g.Key == codec.KeyShareFetch && g.Kind == "response" {
			compareShareFetch(t, g.Version, g.Bytes[9:])
			golden++
		}
	}

	if golden < 8 {
		t.Errorf("golden responses: got %d, want at least 8", golden)
	}

	rnd := rand.New(rand.NewPCG(7, 8))
	for range 2000 {
		m := kmsg.NewPtrShareFetchResponse()
		randomize(rnd, m)
		m.SetVersion(int16(rnd.IntN(int(min(codec.MaxVersion(codec.KeyShareFetch), m.MaxVersion())) + 1)))
		compareShareFetch(t, m.Version, m.AppendTo(nil))
	}
}

func compareShareFetch(t *testing.T, version int16, body []byte) {
	t.Helper()
	var m codec.ShareFetchResponse
	if o, p := m.Decode(body, 0, version); o != codec.Exact {
		t.Fatalf("Decode() = %v, %v, want exact", o, p)
	}

	differs := fmt.Sprintf("Answer.shareFetch in walk.go does not read version %d as codec does", version)
	reply, endpoints := readByCodec(&m)
	a, tail, err := walked(codec.KeyShareFetch, version, body)
	if err != nil {
		t.Fatalf("%s: %v\n%x", differs, err, body)
	}
	if !reflect.DeepEqual(a.Reply, reply) || !sameEndpoints(tail.endpoints, endpoints) {
		t.Fatalf("%s: %x\nscanned %+v %v\ndecoded %+v %v", differs, body, a.Reply, tail.endpoints, reply, endpoints)
	}
	if want := deliveriesOf(&m); !reflect.DeepEqual(a.Delivered.Partitions, want) {
		t.Fatalf("%s: %x\nscanned %+v\ndecoded %+v", differs, body, a.Delivered.Partitions, want)
	}
}

// deliveriesOf returns the deliveries that codec reads from a ShareFetch answer.
func deliveriesOf(m *codec.ShareFetchResponse) (all []leases.Delivery) {
	for topic := range m.Responses.All() {
		for p := range topic.Partitions.All() {
			d := leases.Delivery{
				Partition: policy.PartitionID{Topic: topic.TopicID, Index: p.PartitionIndex},
				Records:   p.Records,
			}
			if d.Records == nil { // null and empty both mean that there are no records
				d.Records = []byte{}
			}

			for r := range p.AcquiredRecords.All() {
				if len(d.Ranges) < leases.MaxRanges {
					d.Ranges = append(d.Ranges, leases.Range{
						First: r.FirstOffset,
						Last:  r.LastOffset,
						Count: r.DeliveryCount,
					})
				}
			}

			if len(d.Ranges) > 0 {
				all = append(all, d)
			}
		}
	}

	return all
}

// TestScanAgainstKmsg compares the leaders and endpoints of Produce and Fetch answers with those that kmsg has written.
func TestScanAgainstKmsg(t *testing.T) {
	rnd := rand.New(rand.NewPCG(9, 10))
	for range 2000 {
		var want []int32
		var endpoints []endpoint
		leader := func(id, epoch int32) {
			if id != -1 {
				want = append(want, id)
			}
		}

		var m kmsg.Response
		if rnd.IntN(2) == 0 {
			p := kmsg.NewPtrProduceResponse()
			randomize(rnd, p)
			p.SetVersion(int16(10 + rnd.IntN(4)))

			for _, topic := range p.Topics {
				for _, part := range topic.Partitions {
					leader(part.CurrentLeader.LeaderID, part.CurrentLeader.LeaderEpoch)
				}
			}

			for _, b := range p.Brokers {
				endpoints = append(endpoints, endpointOf(b.NodeID, b.Host, b.Port, b.Rack))
			}
			m = p
		} else {
			f := kmsg.NewPtrFetchResponse()
			randomize(rnd, f)
			f.SetVersion(int16(16 + rnd.IntN(3)))

			for _, topic := range f.Topics {
				for _, part := range topic.Partitions {
					leader(part.CurrentLeader.LeaderID, part.CurrentLeader.LeaderEpoch)
				}
			}

			for _, b := range f.Brokers {
				endpoints = append(endpoints, endpointOf(b.NodeID, b.Host, b.Port, b.Rack))
			}
			m = f
		}

		a, tail, err := walked(m.Key(), m.GetVersion(), m.AppendTo(nil))
		if err != nil {
			t.Fatal(err)
		}

		var got []int32
		for _, l := range a.leaders {
			got = append(got, l.id)
		}

		if !slices.Equal(got, want) || !sameEndpoints(tail.endpoints, endpoints) {
			t.Fatalf("leaders %v, want %v; endpoints %v, want %v", got, want, tail.endpoints, endpoints)
		}
	}
}

func endpointOf(id int32, host string, port int32, rack *string) endpoint {
	e := endpoint{id: id, host: host, port: port}
	if rack != nil {
		e.rack = append([]byte{}, *rack...)
	}
	return e
}
