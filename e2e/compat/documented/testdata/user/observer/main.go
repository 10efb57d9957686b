// Command observer is a plugin that only observes. The SDK finds its methods by name, so it writes down each call.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type observer struct{ calls *os.File }

func main() {
	sdk.ServeObserver("observer", func(config []byte) (policy.Observer, error) {
		var c struct{ File string }
		if err := json.Unmarshal(config, &c); err != nil {
			return nil, err
		}
		calls, err := os.Create(c.File)
		if err != nil {
			return nil, sdk.ErrUnavailable
		}
		return observer{calls}, nil
	})
}

func (observer) Interests() sdk.Interests { return sdk.Interests{Deliveries: true, Lapses: true} }

func (o observer) Observe(outcome *policy.Outcome) {
	for ack := range outcome.Applied() {
		topic, _ := sdk.TopicName(ack.TopicID)
		fmt.Fprintln(o.calls, "Observe", topic)
	}
}

func (o observer) Delivered(d *policy.Delivery) {
	fmt.Fprintln(o.calls, "Delivered", d.Client.ClientID, d.Member)
}

func (o observer) Lapsed(l *policy.Lapse) {
	fmt.Fprintln(o.calls, "Lapsed", l.Client.ClientID, l.Member)
}
func (o observer) Dropped(n uint64) { fmt.Fprintln(o.calls, "Dropped", n) }

func (o observer) Close() error {
	fmt.Fprintln(o.calls, "Close")
	return o.calls.Close()
}
