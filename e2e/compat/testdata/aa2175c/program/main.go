// This program tries a policy with the names that aa2175c added for authors of plugins, and prints what the broker would get.
package main

import (
	"context"
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk/sdktest"
	"github.com/ackproxy/ackproxy/policy"
)

// retry turns the Reject of a first delivery into a Release.
type retry struct{}

func (retry) Name() string          { return "retry" }
func (retry) Traits() policy.Traits { return policy.Traits{} }

func (retry) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Type == policy.Reject && ack.DeliveryCount == 1 {
			v.Edits = append(v.Edits, ack.Change(policy.Release, "once more"))
		}
	}
	return v, nil
}

func (retry) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		fmt.Println("applied", ack.Topic, ack.Offset, ack.Type)
	}
}

func main() {
	request := sdktest.Request{Topic: "orders", Group: "billing", Records: []sdktest.Record{
		{Offset: 1, Type: policy.Accept},
		{Offset: 2, Type: policy.Reject},
		{Offset: 3, Type: policy.Reject, DeliveryCount: 2},
	}}
	pieces, err := request.Send(retry{})
	fmt.Println(len(pieces), err)
}
