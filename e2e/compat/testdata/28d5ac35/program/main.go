// This program uses names that 28d5ac35 added for programs that embed the proxy.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/proxy"
)

func main() {
	config := proxy.Config{OnOutage: func(o proxy.Outage) { fmt.Println(o.Upstream, o.AllBrokers, o.Ended) }}
	config.OnOutage(proxy.Outage{Upstream: "kafka:9092", AllBrokers: true})
	fmt.Println(event.KindUnreachable, event.KindReachable, event.ReasonAllBrokers, event.ReasonOneBroker)
}
