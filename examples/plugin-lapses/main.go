// Command plugin-lapses prints the records that a consumer held when its connection closed.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type lapses struct{}

func main() {
	sdk.ServeObserver("lapses", func([]byte) (policy.Observer, error) { return lapses{}, nil })
}

// Interests asks for lapses. The method Lapsed alone does not.
func (lapses) Interests() sdk.Interests { return sdk.Interests{Lapses: true} }

// Observe ignores acknowledgements.
func (lapses) Observe(*policy.Outcome) {}

// Lapsed gets each delivery that ends without an acknowledgement.
func (lapses) Lapsed(l *policy.Lapse) {
	if l.Why != policy.ConnectionClosed {
		return
	}
	for _, held := range l.Acquired {
		fmt.Printf("%s: %s/%d/%d-%d, attempt %d of %d\n",
			l.Group, l.Topic, l.Partition, held.First, held.Last, held.DeliveryCount, l.DeliveryLimit.Count)
	}
}
