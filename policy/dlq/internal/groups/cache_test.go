package groups

import (
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

// Without a source, the policy has the limits of the rest of the proxy.
func TestSharedLimits(t *testing.T) {
	t.Parallel()
	limits := &policy.DeliveryLimits{Default: 7, Groups: map[string]int{"set": 9}}
	limits.Delivered(&policy.Delivery{Group: "seen", Acquired: []policy.Acquisition{{DeliveryCount: 8}}})
	for own, want := range map[int][3]int{0: {7, 9, 8}, 7: {7, 9, 8}, 3: {3, 9, 8}} {
		g := NewCache(Config{DeliveryLimit: own, Limits: limits})
		if got := [3]int{g.Current("other").Limit, g.Current("set").Limit, g.Peek("seen").Limit}; got != want {
			t.Errorf("group.delivery_limit %d: %v, want %v", own, got, want)
		}
	}
}
