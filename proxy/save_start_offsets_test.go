package proxy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

// strictBroker has one topic, and follows a share session as Kafka 4.4.1 does: it refuses a negative MaxRecords, and
// looks at no partition for a fetch of 0 records.
type strictBroker struct {
	*gateRig
	reset         string
	queryError    int16
	saved         map[int32]bool
	deliveryCount map[int32]int16 // of the next record of the partitions that have one

	epoch    int32
	session  map[int32]bool
	setUp    map[int32]bool
	acquired []int32
}

var strictTopic = codec.UUID{7}

func newPausedStrictBroker(t *testing.T) *strictBroker {
	b := &strictBroker{
		gateRig:       newGateRig(t, fetchlimit.Limit{Pause: true, AllMembers: true, Rule: "pause"}),
		reset:         "latest",
		saved:         map[int32]bool{0: true},
		deliveryCount: map[int32]int16{0: 1, 1: 1, 2: 1},
		session:       map[int32]bool{},
		setUp:         map[int32]bool{},
	}
	b.server.getOrCreateBrokerState(b.server.cfg.Upstream[0]).describesOffsets.Store(true)
	b.server.topology.Names.RecordMetadataVersions(0, 12)
	return b
}

// fetch sends a ShareFetch that adds some partitions, and returns how many ranges of records the client has got.
func (b *strictBroker) fetch(add ...int32) (delivered int) {
	b.Helper()
	req := fetchOf("g")
	req.MaxBytes = 50 << 20
	req.ShareSessionEpoch = b.epoch
	b.epoch++
	for _, index := range add {
		req.Topics = append(req.Topics, kmsg.ShareFetchRequestTopic{
			TopicID:    strictTopic,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: index}},
		})
	}
	if _, err := b.client.Write(request(req, 2, 1)); err != nil {
		b.Fatal(err)
	}

	for !b.respond(<-b.asked) {
	}
	resp := kmsg.ShareFetchResponse{Version: 2}
	frame, err := readFrame(b.client)
	if err != nil || resp.ReadFrom(frame[9:]) != nil || resp.ErrorCode != 0 {
		b.Fatalf("the fetch has got the error %v and the code %d, want neither", err, resp.ErrorCode)
	}

	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			delivered += len(p.AcquiredRecords)
		}
	}
	return delivered
}

// respond reports whether the request was the client's.
func (b *strictBroker) respond(frame []byte) (wasFetch bool) {
	req := kmsg.RequestForKey(int16(frame[5]))
	req.SetVersion(int16(frame[7]))
	if err := req.ReadFrom(frame[14+len("test")+1:]); err != nil {
		b.Fatal(err)
	}

	resp := req.ResponseKind()
	switch req := req.(type) {
	case *kmsg.ShareFetchRequest:
		b.serveFetch(req, resp.(*kmsg.ShareFetchResponse))
		wasFetch = true
	case *kmsg.MetadataRequest: // the client has learnt the topic's id before the proxy started
		resp.(*kmsg.MetadataResponse).Topics = []kmsg.MetadataResponseTopic{{Topic: new("orders"), TopicID: strictTopic}}
	case *kmsg.DescribeConfigsRequest:
		resp.(*kmsg.DescribeConfigsResponse).Resources = []kmsg.DescribeConfigsResponseResource{{
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "share.auto.offset.reset", Value: &b.reset}},
		}}
	case *kmsg.DescribeShareGroupOffsetsRequest:
		topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: "orders", TopicID: strictTopic}
		for _, index := range req.Groups[0].Topics[0].Partitions {
			p := kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition{Partition: index, ErrorCode: b.queryError}
			if !b.saved[index] || b.queryError != 0 {
				p.StartOffset = -1
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.(*kmsg.DescribeShareGroupOffsetsResponse).Groups = []kmsg.DescribeShareGroupOffsetsResponseGroup{
			{Topics: []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{topic}},
		}
	}

	b.answers <- resp
	return wasFetch
}

func (b *strictBroker) serveFetch(req *kmsg.ShareFetchRequest, resp *kmsg.ShareFetchResponse) {
	if req.MaxRecords < 0 {
		resp.ErrorCode = kerr.InvalidRequest.Code
		return
	}

	for _, topic := range req.Topics {
		for _, p := range topic.Partitions {
			b.session[p.Partition] = true
		}
	}
	for _, topic := range req.ForgottenTopicsData {
		for _, index := range topic.Partitions {
			delete(b.session, index)
		}
	}
	if req.MaxRecords == 0 {
		return
	}

	resp.AcquisitionLockTimeoutMillis = 3_600_000
	maps.Copy(b.setUp, b.session)
	for _, index := range slices.Sorted(maps.Keys(b.session)) {
		if b.deliveryCount[index] == 0 || len(resp.Topics) == int(req.MaxRecords) {
			continue
		}

		p := kmsg.NewShareFetchResponseTopicPartition()
		p.Partition = index
		p.AcquiredRecords = []kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{{DeliveryCount: b.deliveryCount[index]}}
		resp.Topics = append(resp.Topics, kmsg.ShareFetchResponseTopic{
			TopicID:    strictTopic,
			Partitions: []kmsg.ShareFetchResponseTopicPartition{p},
		})
		b.acquired = append(b.acquired, index)
		delete(b.deliveryCount, index)
	}
}

func sortedPartitions(set map[int32]bool) string { return fmt.Sprint(slices.Sorted(maps.Keys(set))) }

func TestMemberThatStartsInAPause(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change       func(*strictBroker)
		wantSetUp    string // by the very fetch that adds the partitions
		wantAcquired string
		wantRecords  int
	}{
		"latest":   {func(*strictBroker) {}, "[1 2]", "[1 2]", 0},
		"earliest": {func(b *strictBroker) { b.reset = "earliest" }, "[]", "[]", 0},
		"saved":    {func(b *strictBroker) { b.saved = map[int32]bool{0: true, 1: true, 2: true} }, "[]", "[]", 0},
		"refused":  {func(b *strictBroker) { b.queryError = kerr.TopicAuthorizationFailed.Code }, "[]", "[]", 0},
		"a record may be on its last attempt": {
			func(b *strictBroker) { b.deliveryCount[2] = 2 }, "[1 2]", "[1 2]", 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newPausedStrictBroker(t)
			c.change(b)

			delivered := b.fetch(0, 1, 2)
			if got := sortedPartitions(b.setUp); got != c.wantSetUp {
				t.Errorf("the first fetch has set up the partitions %s, want %s", got, c.wantSetUp)
			}

			delivered += b.fetch()
			for len(b.session) < 3 { // the proxy gives the session its partitions back
				delivered += b.fetch()
			}
			if got := fmt.Sprint(b.acquired); got != c.wantAcquired || delivered != c.wantRecords {
				t.Errorf("the broker has acquired records of the partitions %s, and the client has got %d; want %s and %d",
					got, delivered, c.wantAcquired, c.wantRecords)
			}
			if strings.Contains(b.log.String(), "this broker has delivered records") {
				t.Errorf("the log blames the broker for a fetch that has asked for a record:\n%s", b.log.String())
			}
		})
	}
}
