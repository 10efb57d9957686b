// This program uses names that 0075d1fb added for programs that embed the proxy.
package main

import (
	"errors"
	"fmt"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func main() {
	verdict := policy.Verdict{DryRuns: []policy.DryRun{{First: 1, Last: 2, Would: "change", From: policy.Reject, To: policy.Release}}}
	fmt.Println(verdict.DryRuns[0].Would, verdict.DryRuns[0].From, verdict.DryRuns[0].To)
	fmt.Println(errors.Is(policy.ErrDown, policy.ErrNotBegun), sdk.ErrUnavailable != nil)
	fmt.Println(event.KindRules, event.TypeRequests, event.ReasonAlreadySettled, event.PayloadOmitted, letter.Omitted)
}
