package wire

import (
	"errors"

	"github.com/ackproxy/ackproxy/policy"
)

// DeliveryObserver is a plugin that can get deliveries.
type DeliveryObserver interface {
	policy.Observer
	Delivered(*policy.Delivery)
}

// LapseObserver is a plugin that can get lapses.
type LapseObserver interface {
	policy.Observer
	Lapsed(*policy.Lapse)
}

// CheckObserver returns an error if a plugin lacks a method for the events that it wants.
func CheckObserver(observer any, wantsDeliveries, wantsLapses bool) error {
	if _, ok := observer.(DeliveryObserver); wantsDeliveries && !ok {
		return errors.New("Interests.Deliveries needs the methods Observe(*policy.Outcome) and Delivered(*policy.Delivery)")
	}
	if _, ok := observer.(LapseObserver); wantsLapses && !ok {
		return errors.New("Interests.Lapses needs the methods Observe(*policy.Outcome) and Lapsed(*policy.Lapse)")
	}
	return nil
}
