package frames

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

func TestSessionChangeKeepsTheClientsAcknowledgements(t *testing.T) {
	t.Parallel()
	partition := func(index int32) policy.PartitionID { return policy.PartitionID{Index: index} }
	accepts := kmsg.ShareFetchRequestTopicPartition{
		AcknowledgementBatches: []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{FirstOffset: 7, LastOffset: 7, AcknowledgeTypes: []int8{policy.Accept}},
		},
	}

	for name, c := range map[string]struct {
		change SessionChange
		want   string
	}{
		"a take": {
			SessionChange{Add: []policy.PartitionID{partition(1)}, Forget: []policy.PartitionID{partition(0)}, TakesOne: true},
			"version 2, 1 records; 0: 7[1]; 1:; forgets [0]",
		},
		"a Release": {
			SessionChange{Release: []Acquired{
				{Partition: partition(0), First: 3, Last: 3},
				{Partition: partition(1), First: 4, Last: 4},
				{Partition: partition(1), First: 5, Last: 5},
			}},
			"version 1, 0 records; 0: 7[1]; 1: 4[2] 5[2]",
		},
	} {
		sent := &kmsg.ShareFetchRequest{
			Version:           1,
			ShareSessionEpoch: 3,
			Topics:            []kmsg.ShareFetchRequestTopic{{Partitions: []kmsg.ShareFetchRequestTopicPartition{accepts}}},
		}
		const bodyOffset = 15
		frame := c.change.Apply(kmsg.NewRequestFormatter().AppendRequest(nil, sent, 1), bodyOffset, true)

		m := kmsg.ShareFetchRequest{Version: int16(frame[7])}
		if err := m.ReadFrom(frame[bodyOffset:]); err != nil {
			t.Fatal(err)
		}
		got := fmt.Sprintf("version %d, %d records", m.Version, m.MaxRecords)
		for _, p := range m.Topics[0].Partitions {
			got += fmt.Sprintf("; %d:", p.Partition)
			for _, batch := range p.AcknowledgementBatches {
				got += fmt.Sprintf(" %d%v", batch.FirstOffset, batch.AcknowledgeTypes)
			}
		}
		for _, topic := range m.ForgottenTopicsData {
			got += fmt.Sprint("; forgets ", topic.Partitions)
		}

		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
