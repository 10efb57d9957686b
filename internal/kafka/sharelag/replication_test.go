package sharelag

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestReplication(t *testing.T) {
	topic := &kmsg.MetadataResponseTopic{Topic: new("orders"), Partitions: []kmsg.MetadataResponseTopicPartition{
		{Partition: 0, Leader: 1, Replicas: []int32{1}, ISR: []int32{1}},
		{Partition: 1, Leader: 1, Replicas: []int32{1, 2}, ISR: []int32{1}},
		{Partition: 2, Leader: -1, Replicas: []int32{2}},
	}}

	alive := []kmsg.MetadataResponseBroker{{NodeID: 1}}
	r := replicationFromMetadata(topic, alive, 2)
	const want = "[Partition 2 of orders has no leader] [Partition 1 of orders needs 2 in-sync replicas (min.insync.replicas), and has 1] [2] false"
	if got := fmt.Sprint(r.Leaderless, r.BelowMinISR, r.Down, r.InDoubt); got != want {
		t.Errorf("replication: got %q, want %q", got, want)
	}
	if r := replicationFromMetadata(topic, alive, 0); !r.InDoubt || r.BelowMinISR != nil {
		t.Errorf("replication without the minimum: got %+v, want InDoubt and no BelowMinISR", r)
	}
}

// Java's hashes of these are 99162322, -862545276, and the lowest integer.
func TestCoordinatorPartition(t *testing.T) {
	for key, want := range map[string]int32{"hello": 22, "Hello World": 26, "polygenelubricants": 0} {
		if got := coordinatorPartition(key, 50); got != want {
			t.Errorf("coordinatorPartition(%q): got %d, want %d", key, got, want)
		}
	}
}
