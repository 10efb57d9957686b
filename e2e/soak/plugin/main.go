// Command plugin is the plugin of the soak test. It releases a record that is rejected at its second delivery. The example
// plugin would use up all deliveries, and leave none for the faults.
package main

import (
	"context"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type retry struct{}

func main() {
	sdk.Serve(func([]byte) (policy.Policy, error) { return retry{}, nil })
}

func (retry) Name() string { return "retry" }

func (retry) Traits() policy.Traits { return policy.Traits{} }

func (retry) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Type == policy.Reject && ack.DeliveryCount == 2 {
			v.Edits = append(v.Edits, ack.Change(policy.Release, "plugin"))
		}
	}
	return v, nil
}
