// This program uses names that 977c9831 added for programs that embed the proxy.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func main() {
	limit := event.FetchLimit{Group: "billing", FitLock: true, LeaveUnseen: true}
	fmt.Println(limit.Group, limit.FitLock, limit.LeaveUnseen)
	positions := event.Positions{Unstored: []event.TopicPartitions{{Topic: "orders", Partitions: []int32{1, 2}}}}
	fmt.Println(positions.Unstored[0].Topic, positions.Unstored[0].Partitions)
	fmt.Println(event.ReasonEasing, event.ReasonHoldsRecords, event.ReasonNotRejoined, event.ReasonQuota)
}
