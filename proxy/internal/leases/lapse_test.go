package leases

import (
	"maps"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

// A client can feign a stall, and may use any member's name. That must not retry the jobs that crash another consumer.
func TestStallExplainsOnlyTheLapsesOfItsConnection(t *testing.T) {
	isStalledByOffset := map[int64]bool{}
	tracker := New(0, func(lapse *policy.Lapse) {
		for _, acquisition := range lapse.Acquired {
			isStalledByOffset[acquisition.First] = lapse.BrokerStalled
		}
	})
	crashed := fetched(tracker, alice, Range{0, 0, 1}).connection
	stalled := fetched(tracker, alice, Range{1, 1, 1}).connection

	stalled.RecordStalledBroker()
	stalled.End(policy.ConnectionClosed, nil)
	crashed.End(policy.ConnectionClosed, nil)

	if want := map[int64]bool{0: false, 1: true}; !maps.Equal(isStalledByOffset, want) {
		t.Errorf("got the stalls %v by offset, want %v", isStalledByOffset, want)
	}
}
