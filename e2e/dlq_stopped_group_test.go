package e2e

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/policy"
)

// TestRedriveToAStoppedGroup has a group that begins at the end of the two partitions in which it has no start offset.
func TestRedriveToAStoppedGroup(t *testing.T) {
	f := newDLQFixture(t, sharedCluster(t, oneBroker))
	f.start("")
	f.produce(kgo.StringRecord("v"))
	f.settle(f.join("g"), 1, policy.Reject)
	f.read(f.dlq, 1)

	retry := f.topic + ".retry"
	f.must(deadletter.Topic(f.ctx, f.cluster.Client(), retry, 3, nil))
	retrier := group(f.T, f.cluster, "retrier", map[string]string{"share.auto.offset.reset": "latest"})
	f.create(f.topic + "-barrier") // a broker applies changes in order
	setStartOffsets := func(partitions int32) {
		topic := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: retry}
		for p := range partitions {
			topic.Partitions = append(topic.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p})
		}
		request := kmsg.AlterShareGroupOffsetsRequest{GroupID: retrier, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{topic}}
		response, err := request.RequestWith(f.ctx, f.cluster.Client())
		f.must(err)
		f.must(kerr.ErrorForCode(response.ErrorCode))
	}

	setStartOffsets(1)
	f.redrive("--to "+retry, 1, "share.auto.offset.reset=earliest", retrier)
	f.redrive("--to "+retry+" --dry-run --ignore-groups="+retrier, 0)
	f.read(retry, 0)
	setStartOffsets(3)
	f.redrive("--to "+retry, 0)
	f.read(retry, 1)
}
