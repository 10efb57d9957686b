package proxy

import (
	"fmt"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/wiring/requestcount"
	"github.com/ackproxy/ackproxy/policy"
)

// errorCounts has the number of errors by a description.
type errorCounts map[string]int64

func (errorCounts) Observe(*policy.Outcome) {}

func (e errorCounts) Counted(count any) {
	c := count.(*requestcount.Count)
	e[fmt.Sprintf("%s %s/%d error %d %v",
		apiName(c.API), c.Group, c.Partition.Index, c.Code, c.Confirmed)] += c.Responses
}

func TestOnlyErrorsOfBrokersAreCounted(t *testing.T) {
	t.Parallel()
	got := errorCounts{}
	e := newExchanger(t, got)
	s := e.up.conn.srv
	ask := func(q kmsg.Request, a kmsg.Response) {
		a.SetVersion(q.GetVersion())
		e.exchange(t, kmsg.NewRequestFormatter().AppendRequest(nil, q, 1), reply(a, 1))
	}

	fetch := &kmsg.ShareFetchRequest{Version: 1, GroupID: new("g"), MemberID: new("m")}
	invented := kmsg.ShareFetchResponseTopic{TopicID: [16]byte{1},
		Partitions: []kmsg.ShareFetchResponseTopicPartition{
			{Partition: 7, ErrorCode: 100},
			{Partition: 8, ErrorCode: 100},
		}}

	ask(fetch, &kmsg.ShareFetchResponse{ErrorCode: 30})
	ask(fetch, &kmsg.ShareFetchResponse{Topics: []kmsg.ShareFetchResponseTopic{invented}})
	ask(fetch, &kmsg.ShareFetchResponse{ErrorCode: 30})
	ask(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: "h"}, &kmsg.FindCoordinatorResponse{ErrorCode: 15})
	ask(&kmsg.FindCoordinatorRequest{
		Version:         2,
		CoordinatorKey:  "transaction",
		CoordinatorType: 1,
	}, &kmsg.FindCoordinatorResponse{ErrorCode: 15})

	chain, err := policy.NewChain()
	if err != nil {
		t.Fatal(err)
	}

	s.cfg.Policies = chain
	arm(t, chain,
		`{rules: [{name: unknown, match: {api: ShareGroupHeartbeat}, phase: response, do: {top_level_error: UNKNOWN_MEMBER_ID}}]}`, s)
	heartbeat := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: "i", MemberID: "m"}
	ask(heartbeat, &kmsg.ShareGroupHeartbeatResponse{})

	if e.down.exchange.edit == nil {
		t.Fatal("no error was injected")
	}

	ask(heartbeat, &kmsg.ShareGroupHeartbeatResponse{ErrorCode: 81})

	<-s.beginShutdown()
	want := errorCounts{
		"ShareFetch g/0 error 30 false": 1, "ShareFetch g/0 error 100 true": 2, "ShareFetch g/0 error 30 true": 1,
		"FindCoordinator h/0 error 15 false": 1, "ShareGroupHeartbeat i/0 error 81 true": 1,
	}
	if !maps.Equal(got, want) {
		t.Errorf("counts: got %v, want %v", got, want)
	}
}
