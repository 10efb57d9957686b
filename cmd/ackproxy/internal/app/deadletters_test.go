package app

import (
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/stock"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// policyWithLimit is a dead-letter policy that has read a delivery limit from the brokers.
type policyWithLimit struct{ stock.DLQ }

func (policyWithLimit) DeliveryLimit(string) (int, bool) { return 7, true }

// A policy that restores its state asks for limits while the policies are still being opened. The race detector
// checks that.
func TestLimitsCanBeReadWhilePoliciesOpen(t *testing.T) {
	a := &App{}
	if limit, known := a.brokerDeliveryLimit("billing"); known {
		t.Errorf("without a policy: got the limit %d, want none", limit)
	}

	go func() {
		a.addDLQPolicy(policyWithLimit{})
		a.addLimitOutage(func(string) string { return "down" })
	}()
	testkit.Eventually(t, "the limit and the outage", func() bool {
		limit, _ := a.brokerDeliveryLimit("billing")
		return limit == 7 && a.limitOutage("billing") == "down"
	})
}
