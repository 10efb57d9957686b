package fleet

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Alerts tell a pause that somebody has ordered from one for a failed policy.
func TestLimitHasItsCauseAsALabel(t *testing.T) {
	f := findings.Finding{Kind: findings.Limited, Causes: map[ledger.Cause]int64{event.ReasonPolicyDown: 0}}
	if got := causeLabel(&f); got != event.ReasonPolicyDown {
		t.Errorf("got %q, want %q", got, event.ReasonPolicyDown)
	}
}

func TestPageLeavesOutTheLimitsOfOtherGroups(t *testing.T) {
	filter := groupFilter{matches: func(group string) bool { return group == "billing" }}
	for group, want := range map[string]bool{"billing": false, "mail": true} {
		m := logtest.Sidecar("a").In(group)
		m.Limited(1, 1, event.ReasonRule, logtest.PauseByRule)
		if got := filter.excludesEvent([]byte(m.String())); got != want {
			t.Errorf("%s: excluded: %v, want %v", group, got, want)
		}
	}
}
