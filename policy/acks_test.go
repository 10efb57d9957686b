package policy_test

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// The client claims all offsets of orders from 11 on, but has got only two of them.
func ExampleRequest_Acks() {
	r := policy.Request{Partitions: []policy.Partition{{
		Topic: "orders",
		Ranges: []policy.Range{
			{First: 10, Last: 10, Type: policy.Accept},
			{First: 11, Last: math.MaxInt64 - 1, Type: policy.Reject},
		},
		Acquired: []policy.Acquisition{
			{First: 10, Last: 10, DeliveryCount: 1},
			{First: 11, Last: 12, DeliveryCount: 3},
		},
	}, {
		Topic:    "refunds",
		Ranges:   []policy.Range{{First: 7, Last: 7, Type: policy.Accept}},
		Acquired: []policy.Acquisition{{First: 7, Last: 7, DeliveryCount: 1}},
	}}}

	for ack := range r.Acks() {
		fmt.Println(ack.Topic, ack.Offset, ack.Type == policy.Reject, ack.DeliveryCount)
	}
	// Output:
	// orders 10 false 1
	// orders 11 true 3
	// orders 12 true 3
	// refunds 7 false 1
}

func TestApplied(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*policy.Outcome)
		want   string
	}{
		"applied":        {func(*policy.Outcome) {}, "[1:3 2:3]"},
		"refused":        {func(o *policy.Outcome) { o.Reply.Partitions[0].ErrorCode = 121 }, "[]"},
		"without answer": {func(o *policy.Outcome) { o.Reply.State = policy.Lost }, "[]"},
		"transaction":    {func(o *policy.Outcome) { o.Request.Carrier = policy.TxnShareAcknowledge }, "[]"},
		"only claimed":   {func(o *policy.Outcome) { o.Request.Held = nil }, "[]"},
		"behind refused partitions": {func(o *policy.Outcome) {
			o.Decision.Partitions = slices.Insert(o.Decision.Partitions, 0, policy.Decided{Index: 1})
			o.Reply.Partitions = []policy.PartitionResult{
				{Partition: 1, ErrorCode: 121},
				{TopicID: codec.UUID{1}, ErrorCode: 121},
				{},
			}
		}, "[1:3 2:3]"},
	} {
		o := &policy.Outcome{
			Request: policy.Request{
				Held: []policy.Held{{Acquired: []policy.Acquisition{{First: 1, Last: 5, DeliveryCount: 1}}}},
			},
			Decision: &policy.Decision{Partitions: []policy.Decided{{Pieces: []policy.Piece{
				{First: 0, Last: 2, Asked: policy.Release, Forwarded: policy.Reject}, {
					First:     3,
					Last:      4,
					Asked:     policy.Accept,
					Forwarded: policy.Accept,
					Withheld:  true,
				},
			}}}},
			Reply: policy.Reply{Partitions: []policy.PartitionResult{{}}},
		}

		c.change(o)
		var got []string
		for ack := range o.Applied() {
			got = append(got, fmt.Sprintf("%d:%d", ack.Offset, ack.Type))
		}

		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: applied acknowledgements: got %v, want %s", name, got, c.want)
		}
	}
}
