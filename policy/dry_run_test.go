package policy_test

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

type fixedVerdict struct {
	verdict policy.Verdict
	err     error
}

func (fixedVerdict) Name() string          { return "fixed" }
func (fixedVerdict) Traits() policy.Traits { return policy.Traits{} }

func (f fixedVerdict) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	return f.verdict, f.err
}

// A dry run changes nothing, whatever the policy says, and counts only the two offsets that were delivered.
func TestDryRunOfAPolicy(t *testing.T) {
	t.Parallel()
	var partition codec.AckPartition
	partition.Batches.Append(codec.AckBatch{LastOffset: math.MaxInt64, Types: []byte{byte(policy.Reject)}})
	var topic codec.AckTopic
	topic.Partitions.Append(partition)
	r := &policy.Request{Held: []policy.Held{{Acquired: []policy.Acquisition{{First: 3, Last: 4, DeliveryCount: 1}}}}}
	r.Topics.Append(topic)

	forOtherPartitions := []policy.ReplyEdit{{Partition: 1, ErrorCode: 56}, {TopicID: codec.UUID{1}, ErrorCode: 56}}
	for would, p := range map[string]fixedVerdict{
		"change":   {verdict: policy.Verdict{Edits: []policy.Edit{{Last: 1000, Type: policy.Release}}}},
		"withhold": {verdict: policy.Verdict{Edits: []policy.Edit{{Last: 1000, Action: policy.Withhold}}}},
		"close":    {verdict: policy.Verdict{Close: policy.CloseBefore}},
		"answer":   {verdict: policy.Verdict{Replies: []policy.ReplyEdit{{ErrorCode: 56}}}},
		"delay":    {verdict: policy.Verdict{DelayReply: time.Second, Replies: forOtherPartitions}},
		"":         {err: policy.ErrTooMuch},
	} {
		chain, err := policy.NewChain(policy.Member{Policy: p, DryRun: true, OnFailure: policy.FailClose})
		if err != nil {
			t.Fatal(err)
		}

		want := []policy.DryRun{
			{
				First:  3,
				Last:   4,
				Would:  would,
				From:   policy.Reject,
				To:     policy.Reject,
				Delay:  p.verdict.DelayReply,
				Policy: "fixed",
			},
		}

		switch would {
		case "change":
			want[0].To = policy.Release
		case "":
			want = nil
		}

		if d := chain.Decide(t.Context(), r, nil); d.Edited() || d.Disturbs() || chain.Guards() ||
			!slices.Equal(d.DryRuns, want) {
			t.Errorf("%q: got the decision %+v, want only the dry runs %+v", would, d, want)
		}
	}
}
