package groups

import "github.com/ackproxy/ackproxy/policy"

// LearnDeliveryCount records a delivery that a broker has made. The group's limit is at least as high as its count.
func (cache *Cache) LearnDeliveryCount(group string, deliveryCount int16) {
	if deliveryCount <= policy.MinDeliveryLimit {
		return
	}

	cache.countsMu.Lock()
	defer cache.countsMu.Unlock()
	if highest, _ := cache.highestCounts.Get(group); int(deliveryCount) > highest {
		cache.highestCounts.Add(group, int(deliveryCount))
	}
}

// withFallbackLimit completes settings whose limit the broker has not reported.
func (cache *Cache) withFallbackLimit(settings Settings) Settings {
	settings = cache.withSharedLimit(settings)
	if settings.limitIsRead {
		settings.LimitIsKnown = true
		return settings
	}

	highest, _ := cache.highestCounts.Peek(settings.Name)
	settings.highestCount = max(highest, policy.MinDeliveryLimit)
	settings.LimitIsKnown = cache.configuredLimit(settings.Name) >= settings.highestCount
	settings.Limit = max(settings.Limit, highest)
	return settings
}

// configuredLimit returns the limit that the user has written for a group, or 0.
func (cache *Cache) configuredLimit(group string) int {
	switch limits := cache.limits; {
	case limits != nil && limits.Groups[group] > 0:
		return limits.Groups[group]
	case cache.limitIsSet:
		return cache.defaults.Limit
	case limits != nil && limits.Default != policy.DefaultDeliveryLimit: // copies of the example file have the default
		return limits.Default
	}
	return 0
}

// withSharedLimit gives a group the limit that the rest of the proxy uses, unless the broker has reported the exact
// limit. Where two sources disagree, the lower limit applies: a needless dead letter is better than a missing one.
func (cache *Cache) withSharedLimit(settings Settings) Settings {
	if cache.limits == nil || settings.limitIsExact {
		return settings
	}

	shared := cache.limits.Fallback(settings.Name)
	ownDefault := settings.Limit != policy.DefaultDeliveryLimit && settings.Limit != cache.limits.Default
	switch configured := shared.Source == policy.LimitConfigured; {
	case settings.limitFromBroker && configured, !settings.limitFromBroker && !configured && ownDefault:
		settings.Limit = min(settings.Limit, shared.Count)
	case !settings.limitFromBroker:
		settings.Limit = shared.Count
	}
	return settings
}
