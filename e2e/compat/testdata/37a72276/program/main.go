// This program uses names that 37a72276 added for plugins and for programs that embed the proxy.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func main() {
	interests := sdk.Interests{AckTypes: []int8{policy.Reject}, Lapses: true}
	fmt.Println(interests.AckTypes, interests.Deliveries, interests.Lapses)
	fmt.Println(policy.Request{}.DeliveryLimit.Count, policy.Lapse{}.At.IsZero(), redrive.Options{User: "operator"}.User)
}
