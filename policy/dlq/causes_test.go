package dlq

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

func TestStalledBrokerReplacesOnlyCausesThatBlameTheJob(t *testing.T) {
	t.Parallel()
	for why, want := range map[policy.LapseReason]string{
		policy.ConnectionClosed: "broker_stalled",
		policy.SessionClosed:    "broker_stalled",
		policy.LockExpired:      "broker_stalled",
		policy.BrokerClosed:     "broker_closed",
		policy.ProxyStopped:     "proxy_stopped",
		policy.LeaderChanged:    "leader_changed",
		policy.LapseReason(200): "",
	} {
		if got, _ := describeLapse(&policy.Lapse{Why: why, BrokerStalled: true}); got != want {
			t.Errorf("reason %d: got the cause %q, want %q", why, got, want)
		}
	}
}
