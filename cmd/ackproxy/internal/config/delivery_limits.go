package config

import (
	"cmp"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq"
	"slices"
)

// DeliveryLimits returns what the settings say about the delivery limits of groups.
func (c *Config) DeliveryLimits() *policy.DeliveryLimits {
	limits := &policy.DeliveryLimits{Groups: c.Audit.DeliveryLimits, Default: c.Audit.DeliveryLimit}
	for _, p := range c.Policies {
		if p.Implementation() == "dlq" && limits.Default == policy.DefaultDeliveryLimit {
			limits.Default = p.Settings().DLQ.DeliveryLimit // the audit then assumes the same limit
		}
	}
	return limits
}

// ConfiguredLimits returns a function that gives the delivery limit that the user has written for a group, or 0.
func (c *Config) ConfiguredLimits() func(group string) int {
	limits := c.DeliveryLimits()
	policies := []*dlq.Config{{}} // the audit's settings count without a policy too
	for _, p := range c.Policies {
		if p.Implementation() == "dlq" {
			policies = append(policies, new(p.Settings().DLQ))
		}
	}

	return func(group string) (limit int) {
		for _, settings := range slices.Backward(policies) {
			limit = cmp.Or(limit, settings.ConfiguredLimit(limits, group))
		}
		return limit
	}
}
