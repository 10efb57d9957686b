//lint:file-ignore SA1019 This file keeps a deprecated interface working.

package proxy

import "github.com/ackproxy/ackproxy/policy"

// asLeaseObserver also accepts a policy.DeliveryObserver, which has no method Lapsed.
func asLeaseObserver(o policy.Observer) (policy.LeaseObserver, bool) {
	switch o := o.(type) {
	case policy.LeaseObserver:
		return o, true
	case policy.DeliveryObserver:
		return deliveryAdapter{o}, true
	}
	return nil, false
}

type deliveryAdapter struct{ policy.DeliveryObserver }

// Lapsed implements policy.LeaseObserver.
func (deliveryAdapter) Lapsed(*policy.Lapse) {}
