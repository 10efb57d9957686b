// This program uses names that ea168f14 added for programs that embed the proxy.
package main

import (
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func main() {
	verdict := policy.Verdict{Cause: policy.CauseNotHeld, Rules: []string{"retry"}}
	fmt.Println(verdict.Cause, verdict.Rules, policy.MaxRules)
	limit := event.FetchLimit{Group: "billing", Pause: true, MaxRecords: 5}
	fmt.Println(limit.Group, limit.Pause, limit.MaxRecords)
	fmt.Println(event.KindLimited, event.KindLimitEnded, event.KindUnanswered, event.ReasonRule, event.CauseBreakerOpen)
}
