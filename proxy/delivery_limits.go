package proxy

import "github.com/ackproxy/ackproxy/policy"

// deliveryLimit returns the limit of a group for the policies and observers of a program that embeds the proxy.
func (s *Server) deliveryLimit(group string) policy.DeliveryLimit {
	if s.deliveryLimits == nil {
		return policy.DeliveryLimit{}
	}
	return s.deliveryLimits.Of(group)
}

// fillDeliveryLimit sets the limit of a request from a known member. Its deliveries show how high the limit is at least.
func (s *Server) fillDeliveryLimit(req *policy.Request, group string) {
	if s.deliveryLimits == nil {
		return
	}
	for i := range req.Held {
		s.deliveryLimits.Delivered(&policy.Delivery{Group: group, Acquired: req.Held[i].Acquired})
	}
	req.DeliveryLimit = s.deliveryLimits.Of(group)
}
