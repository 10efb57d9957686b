package policy

import "testing"

func TestDeliveryLimits(t *testing.T) {
	l := DeliveryLimits{
		Groups: map[string]int{"read": 3, "set": 8, "set too low": 3},
		Broker: func(group string) (int, bool) { return 2, group == "read" },
	}
	for group, count := range map[string]int16{"set": 7, "set too low": 4, "higher": 6, "other": 5} {
		l.Delivered(&Delivery{Group: group, Acquired: []Acquisition{{DeliveryCount: count}, {DeliveryCount: 1}}})
	}

	for group, want := range map[string]DeliveryLimit{
		"read": {2, LimitFromBroker}, "set": {8, LimitConfigured}, "set too low": {4, LimitAssumed},
		"higher": {6, LimitAssumed}, "other": {5, LimitAssumed},
	} {
		if got := l.Of(group); got != want {
			t.Errorf("limit of group %s: got %v, want %v", group, got, want)
		}
	}
}
