package sharelag

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// e2e/backlog_test.go has the responses of real brokers. These are the ones that are hard to get from them.
func TestFailuresLeaveTheRest(t *testing.T) {
	type partition = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
	topic := kmsg.DescribeShareGroupOffsetsResponseGroupTopic{Topic: "orders", Partitions: []partition{
		{Partition: 0, StartOffset: 7, Lag: 0},
		{Partition: 1, StartOffset: 3, Lag: -1},
		{Partition: 2, StartOffset: -1, Lag: -1},
		{Partition: 3, ErrorCode: kerr.LeaderNotAvailable.Code},
	}}

	var result offsetResults
	result.addShard(kgo.ResponseShard{
		Resp: &kmsg.DescribeShareGroupOffsetsResponse{Groups: []kmsg.DescribeShareGroupOffsetsResponseGroup{
			{GroupID: "billing", Topics: []kmsg.DescribeShareGroupOffsetsResponseGroupTopic{topic}},
			{GroupID: "deleted", ErrorCode: kerr.GroupIDNotFound.Code},
		}},
	})

	result.addShard(kgo.ResponseShard{Err: errors.New("no route"), Req: &kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "shipping"}},
	}})

	got := result.partitions
	if len(got) != 4 || got[0].Start != 7 || got[0].Lag == nil || *got[0].Lag != 0 || got[1].Start != 3 ||
		got[1].Lag != nil || got[2].Lag != nil || got[3].Start != -1 || got[3].Lag != nil {
		t.Errorf("partitions: got %+v, want 4, the first two starting at 7 and 3, the last at -1, and a lag (0) only in the first", got)
	}
	if len(result.failures) != 2 || !errors.Is(result.summaryError(), kerr.LeaderNotAvailable) {
		t.Errorf("failures: got %v, want 2, reported as LeaderNotAvailable", result.failures)
	}
}
