package groups

import (
	"cmp"

	"github.com/ackproxy/ackproxy/policy"
)

// ConfiguredLimit returns the delivery limit that the user has written for a group, or 0. ownLimit is the policy's own
// setting, or 0.
func ConfiguredLimit(limits *policy.DeliveryLimits, ownLimit int, group string) int {
	limit := cmp.Or(limits.Groups[group], ownLimit)
	// Copies of an earlier example file have the default, whatever the limit of their groups is.
	if limit == 0 && limits.Default != policy.DefaultDeliveryLimit {
		return limits.Default
	}
	return limit
}

// Learn takes what a delivery says about the limit of its group: the limit is at least as high as its counts, and
// another policy may have read it. The broker must have made the delivery.
func (cache *Cache) Learn(d *policy.Delivery) {
	cache.limits.Delivered(d)

	limit := d.DeliveryLimit
	if limit.Source != policy.LimitFromBroker {
		limit = cache.limits.Of(d.Group)
	}
	if limit.Source == policy.LimitFromBroker {
		cache.limitsOfProxy.Add(d.Group, limit.Count)
	} else {
		cache.limitsOfProxy.Remove(d.Group)
	}
}

// withFallbackLimit completes settings whose limit this policy has not read exactly. Where two sources disagree, the
// lower limit applies: a needless dead letter is better than a missing one.
func (cache *Cache) withFallbackLimit(settings Settings) Settings {
	settings.LimitIsKnown = true
	if settings.limitIsExact {
		return settings
	}
	if limit, isRead := cache.limitsOfProxy.Peek(settings.Name); isRead {
		settings.Limit = limit
		return settings
	}

	highest := cache.limits.HighestCount(settings.Name)
	configured := ConfiguredLimit(cache.limits, cache.ownLimit, settings.Name)
	switch ofGroup := cache.limits.Groups[settings.Name]; {
	case !settings.limitFromBroker:
		settings.Limit = cmp.Or(configured, policy.DefaultDeliveryLimit)
	case ofGroup >= max(highest, policy.MinDeliveryLimit):
		settings.Limit = min(settings.Limit, ofGroup)
	}
	if settings.limitIsRead {
		return settings
	}

	settings.highestCount = max(highest, policy.MinDeliveryLimit)
	settings.LimitIsKnown = configured >= settings.highestCount
	settings.Limit = max(settings.Limit, highest)
	return settings
}
