package wire

import (
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

func TestFrameNewerThanTheSDK(t *testing.T) {
	id := codec.UUID{1}
	delivered := []policy.Acquisition{{First: 3, Last: 3, DeliveryCount: 1}}
	o := &policy.Outcome{
		Request: policy.Request{
			Carrier:    policy.ShareAcknowledge,
			APIKey:     codec.KeyShareAcknowledge,
			APIVersion: 99,
			Frame:      []byte("unreadable"),
			Topics:     batches(codec.AckBatch{FirstOffset: 3, LastOffset: 3, Types: []byte{3}}),
			Held:       []policy.Held{{TopicID: id, Partition: 1, Acquired: delivered}},
		},
		Reply: policy.Reply{Partitions: []policy.PartitionResult{{TopicID: id, Partition: 1}}},
	}

	if m, err := OutcomeToProto(o, false); err != nil || m.Decision != nil {
		t.Errorf("without needs_frame: got %v, %v, want no decision", m.Decision, err)
	}
	m, err := OutcomeToProto(o, true)
	if err != nil || len(m.GetDecision().GetTrail()) != 1 {
		t.Fatalf("got %v, %v, want a decision with one step for older SDKs", m.Decision, err)
	}

	m.Request.Partitions[0].Topic = "orders" // as the host does
	got, err := OutcomeFromProto(across(t, m, &policyv1.Outcome{}))
	if err != nil || got.Decision != nil {
		t.Fatalf("got %+v, %v, want no decision", got, err)
	}

	want := []policy.Ack{{TopicID: id, Topic: "orders", Partition: 1, Offset: 3, Type: policy.Reject, DeliveryCount: 1}}
	if applied := slices.Collect(got.Applied()); !slices.Equal(applied, want) {
		t.Errorf("applied: got %v, want %v", applied, want)
	}
}
