// Command plugin-go is an example of a policy. When a consumer rejects a record of one topic, the policy releases the record instead,
// and the broker delivers it again. The configuration is {"topic": "orders"}.
package main

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type retry struct {
	Topic string `json:"topic"`
}

func main() {
	sdk.Serve(func(config []byte) (policy.Policy, error) {
		p := &retry{}
		if err := json.Unmarshal(config, p); err != nil {
			return nil, err
		}
		if p.Topic == "" {
			return nil, errors.New("topic is missing")
		}
		return p, nil
	})
}

// Name is the name of the policy in the logs of ackproxy.
func (p *retry) Name() string { return "plugin-go" }

// Traits are the defaults: the policy does not wait for anything, and does not read records.
func (p *retry) Traits() policy.Traits { return policy.Traits{} }

// Interests lets requests without a Reject pass without waiting for the plugin.
func (p *retry) Interests() sdk.Interests { return sdk.Interests{AckTypes: []int8{policy.Reject}} }

// Decide changes Reject to Release, except at a record's last delivery. After that delivery the broker archives the
// record, whether it is rejected or released.
func (p *retry) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Topic == p.Topic && ack.Type == policy.Reject && int(ack.DeliveryCount) < r.DeliveryLimit.Count {
			v.Edits = append(v.Edits, ack.Change(policy.Release, p.Topic+" may be tried again"))
		}
	}
	return v, nil
}
