package embedded

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/ackproxy/ackproxy/codec"
)

type member struct {
	*testing.T
	broker *kgo.Broker
	topic  [16]byte
	id     string
	epoch  int32
}

// newMember returns one whose topic has three records.
func newMember(t *testing.T, version int16) *member {
	cluster, err := NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(cluster.Close)
	cluster.SetGroupConfigs("g", map[string]string{"share.auto.offset.reset": "earliest"})
	versions := kversion.Tip()
	versions.SetMaxKeyVersion(codec.KeyShareFetch, version)

	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.DefaultProduceTopic("orders"),
		kgo.MaxVersions(versions))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(client.Close)
	if err := client.ProduceSync(t.Context(), &kgo.Record{}, &kgo.Record{}, &kgo.Record{}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return &member{T: t, broker: client.SeedBrokers()[0], topic: cluster.TopicInfo("orders").TopicID, id: "m"}
}

// fetch fails unless it gets so many records, and no error.
func (m *member) fetch(want int64, fetch kmsg.ShareFetchRequest) {
	m.Helper()
	if got, code := m.tryFetch(fetch); got != want || code != 0 {
		m.Fatalf("fetch %d: %d records and the error %d, want %d and none", m.epoch, got, code, want)
	}
}

func (m *member) tryFetch(fetch kmsg.ShareFetchRequest) (got int64, code int16) {
	m.Helper()
	fetch.GroupID, fetch.MemberID, fetch.ShareSessionEpoch = new("g"), new(m.id), m.epoch
	m.epoch++

	answer, err := fetch.RequestWith(m.Context(), m.broker)
	if err != nil {
		m.Fatal(err)
	}

	code = answer.ErrorCode
	for _, t := range answer.Topics {
		for _, p := range t.Partitions {
			code |= p.ErrorCode | p.AcknowledgeErrorCode
			for _, r := range p.AcquiredRecords {
				got += r.LastOffset - r.FirstOffset + 1
			}
		}
	}

	return got, code
}

func (m *member) naming(
	acks ...kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch,
) []kmsg.ShareFetchRequestTopic {
	return []kmsg.ShareFetchRequestTopic{
		{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}}},
	}
}

func TestFetchForNoRecords(t *testing.T) {
	for _, version := range []int16{1, 2} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			m := newMember(t, version)
			m.fetch(0, kmsg.ShareFetchRequest{MaxRecords: -1, Topics: m.naming()})
			m.fetch(0, kmsg.ShareFetchRequest{})
			m.fetch(2, kmsg.ShareFetchRequest{MaxRecords: 2})
			release := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				AcknowledgeTypes: []int8{int8(kgo.AckRelease)},
			}
			m.fetch(0, kmsg.ShareFetchRequest{Topics: m.naming(release)})
			m.fetch(2, kmsg.ShareFetchRequest{MaxRecords: 10})
		})
	}
}

func TestForgottenPartitionStaysForgotten(t *testing.T) {
	m := newMember(t, 2)
	m.fetch(0, kmsg.ShareFetchRequest{Topics: m.naming()})
	m.fetch(0, kmsg.ShareFetchRequest{
		ForgottenTopicsData: []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: m.topic, Partitions: []int32{0}}},
	})
	m.fetch(0, kmsg.ShareFetchRequest{MaxRecords: 10})
}

func TestMemberThatLeavesKeepsItsRecords(t *testing.T) {
	m := newMember(t, 2)
	beat := func(epoch int32) {
		answer, err := (&kmsg.ShareGroupHeartbeatRequest{
			GroupID:              "g",
			MemberID:             "m",
			MemberEpoch:          epoch,
			SubscribedTopicNames: []string{"orders"},
		}).RequestWith(t.Context(), m.broker)
		if err != nil || answer.ErrorCode != 0 {
			t.Fatalf("the heartbeat with the epoch %d got %+v, %v, want no error", epoch, answer, err)
		}
	}

	beat(0)
	m.fetch(3, kmsg.ShareFetchRequest{MaxRecords: 3, Topics: m.naming()})
	beat(-1)
	accept := kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
		LastOffset:       2,
		AcknowledgeTypes: []int8{int8(kgo.AckAccept)},
	}
	m.fetch(0, kmsg.ShareFetchRequest{MaxRecords: 3, Topics: m.naming(accept)})
}

func TestLateAcceptInAWaitingFetchIsRefused(t *testing.T) {
	late := newMember(t, 2)
	holder := &member{T: t, broker: late.broker, topic: late.topic, id: "holder"}
	all := func(kind kgo.AckStatus) []kmsg.ShareFetchRequestTopic {
		return late.naming(kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			LastOffset:       2,
			AcknowledgeTypes: []int8{int8(kind)},
		})
	}

	late.fetch(3, kmsg.ShareFetchRequest{MaxRecords: 3, Topics: late.naming()})
	late.fetch(0, kmsg.ShareFetchRequest{Topics: all(kgo.AckRelease)}) // as if the locks had expired
	holder.fetch(3, kmsg.ShareFetchRequest{MaxRecords: 3, Topics: holder.naming()})

	accept := kmsg.ShareFetchRequest{MaxRecords: 3, MaxWaitMillis: 500, Topics: all(kgo.AckAccept)}
	if _, code := late.tryFetch(accept); code != kerr.InvalidRecordState.Code {
		t.Errorf("got the error %d for the late Accept, want %d", code, kerr.InvalidRecordState.Code)
	}
	holder.fetch(0, accept)
}

func TestFetchWithoutAcknowledgementsWaitsForRecords(t *testing.T) {
	m := newMember(t, 2)
	m.fetch(3, kmsg.ShareFetchRequest{MaxRecords: 3, Topics: m.naming()})

	const maxWait = 100 * time.Millisecond
	startedAt := time.Now()
	m.fetch(0, kmsg.ShareFetchRequest{MaxRecords: 3, MaxWaitMillis: int32(maxWait.Milliseconds()), Topics: m.naming()})
	if waited := time.Since(startedAt); waited < maxWait {
		t.Errorf("the fetch returned after %v, want at least %v", waited, maxWait)
	}
}
