package consumertest

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

// TestFitPace asks the embedded broker for its lock after each change of the pace.
func TestFitPace(t *testing.T) {
	s := &testCluster{Traffic: chaos.Traffic{Topic: "orders", Group: "orders", Partitions: 1, Lock: 3 * time.Second}}
	defer s.close(false)

	if err := s.setUpTopicsAndGroup(t.Context(), &Options{Scenario: &chaos.Scenario{}, Members: 1}, 200); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		perRecord, hold time.Duration
		lock            string
		batch           int32
	}{
		{time.Millisecond, time.Second, "3000", 10},
		{200 * time.Millisecond, 0, "6000", 10},
		{time.Millisecond, 0, "6000", 10}, // a shorter lock would take records from the consumer
		{time.Millisecond, 5 * time.Second, "10000", 10},
		{5 * time.Second, 0, "30000", 2},
	} {
		if err := s.adaptLockAndBatchSize(t.Context(), c.perRecord, c.hold); err != nil {
			t.Fatal(err)
		}

		brokers, err := s.admin.DescribeBrokerConfigs(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}

		has := func(setting kadm.Config) bool { return setting.Key == lockSetting && setting.MaybeValue() == c.lock }
		if !slices.ContainsFunc(brokers[0].Configs, has) || s.fetchLimit.Load() != c.batch {
			t.Errorf("want the lock and batch size of %+v, got %s added and batches of %d",
				c, s.addedLockDuration(), s.fetchLimit.Load())
		}
	}
}

// TestLeaveKeepsSession closes a share session after its member has left the group, as librdkafka does.
func TestLeaveKeepsSession(t *testing.T) {
	s := &testCluster{Traffic: chaos.Traffic{Topic: "orders", Group: "orders", Partitions: 1, Lock: 3 * time.Second}}
	defer s.close(false)

	if err := s.setUpTopicsAndGroup(t.Context(), &Options{Scenario: &chaos.Scenario{}, Members: 1}, 200); err != nil {
		t.Fatal(err)
	}

	member, broker := "a", s.client.Broker(0)
	partition := []kmsg.ShareFetchRequestTopic{
		{TopicID: s.embedded.TopicInfo(s.Topic).TopicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}},
	}
	var last kmsg.Response

	for _, request := range []kmsg.Request{
		&kmsg.ShareGroupHeartbeatRequest{GroupID: s.Group, MemberID: member, SubscribedTopicNames: []string{s.Topic}},
		&kmsg.ShareFetchRequest{GroupID: &s.Group, MemberID: &member, MaxRecords: 1, Topics: partition},
		&kmsg.ShareGroupHeartbeatRequest{GroupID: s.Group, MemberID: member, MemberEpoch: leaveEpoch},
		&kmsg.ShareAcknowledgeRequest{GroupID: &s.Group, MemberID: &member, ShareSessionEpoch: -1},
	} {
		var err error
		if last, err = broker.Request(t.Context(), request); err != nil {
			t.Fatal(err)
		}
	}

	if code := last.(*kmsg.ShareAcknowledgeResponse).ErrorCode; code != 0 {
		t.Errorf("the closing request got the error %d", code)
	}
}
