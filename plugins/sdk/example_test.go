package sdk_test

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/plugins/sdk/sdktest"
	"github.com/ackproxy/ackproxy/policy"
)

// onlyJSON rejects a released record that is not JSON, because no further delivery would help.
type onlyJSON struct{}

func (onlyJSON) Name() string          { return "only-json" }
func (onlyJSON) Traits() policy.Traits { return policy.Traits{Records: true} }

func (onlyJSON) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Type != policy.Release {
			continue
		}
		record, err := r.Records.Record(ack.TopicID, ack.Partition, ack.Offset)
		if err == nil && !json.Valid(record.Value) {
			v.Edits = append(v.Edits, ack.Change(policy.Reject, "it is not JSON"))
		}
	}
	return v, nil
}

func (onlyJSON) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		if ack.Type == policy.Reject {
			fmt.Printf("the broker has archived %s/%d/%d\n", ack.Topic, ack.Partition, ack.Offset)
		}
	}
}

// This is the whole function main of a plugin.
func ExampleServe() {
	sdk.Serve(func([]byte) (policy.Policy, error) { return onlyJSON{}, nil })
}

// A unit test needs neither a proxy nor a broker.
func Example_unitTest() {
	got, err := sdktest.Request{Topic: "orders", Records: []sdktest.Record{
		{Offset: 7, Type: policy.Release, Value: []byte(`{"id": 7}`)},
		{Offset: 8, Type: policy.Release, Value: []byte(`<xml>`)},
	}}.Send(onlyJSON{})
	fmt.Println(got[0].Forwarded == policy.Release, got[1].Reason, err)
	// Output:
	// the broker has archived orders/0/8
	// true it is not JSON <nil>
}
