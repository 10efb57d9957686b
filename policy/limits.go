package policy

import (
	"cmp"
	"sync"
)

// LimitSource says how a delivery limit is known.
type LimitSource string

// The sources, from the most reliable one to the least.
const (
	LimitFromBroker LimitSource = "broker"
	LimitConfigured LimitSource = "configured" // set for this group
	LimitAssumed    LimitSource = "assumed"    // the default, or the highest delivery count that was seen
)

const (
	// DefaultDeliveryLimit is the brokers' default for group.share.delivery.count.limit.
	DefaultDeliveryLimit = 5
	// MinDeliveryLimit is the lowest limit that brokers allow. So a first delivery is never the last.
	MinDeliveryLimit = 2

	maxLimitGroups = 1 << 14 // groups whose highest delivery count is remembered
)

// DeliveryLimit is the number of deliveries after which the broker archives a record.
type DeliveryLimit struct {
	Count  int
	Source LimitSource
}

// DeliveryLimits knows the delivery limit of each share group. All parts of a proxy share one, so that they agree on
// which delivery is the last. Set the fields before the first call. The methods are safe for concurrent use and never
// wait for a broker.
type DeliveryLimits struct {
	// the limit that a broker reports; must return at once; may be nil
	Broker  func(group string) (limit int, known bool)
	Groups  map[string]int // limits that are set by group
	Default int            // assumed for other groups; DefaultDeliveryLimit if 0

	mu            sync.RWMutex
	maxSeenCounts map[string]int // by group: the highest delivery count, if it is above MinDeliveryLimit
}

// Of returns the limit of a group.
func (l *DeliveryLimits) Of(group string) DeliveryLimit {
	if l.Broker != nil {
		if limit, known := l.Broker(group); known {
			return DeliveryLimit{Count: limit, Source: LimitFromBroker}
		}
	}
	return l.Fallback(group)
}

// Fallback returns the limit of a group for which no broker has given one.
func (l *DeliveryLimits) Fallback(group string) DeliveryLimit {
	limit := DeliveryLimit{Count: cmp.Or(l.Default, DefaultDeliveryLimit), Source: LimitAssumed}
	if count, ok := l.Groups[group]; ok {
		limit = DeliveryLimit{Count: count, Source: LimitConfigured}
	}
	if highest := l.HighestCount(group); highest > limit.Count {
		return DeliveryLimit{Count: highest, Source: LimitAssumed}
	}
	return limit
}

// HighestCount returns the highest delivery count that a group has had, or 0 if none was above MinDeliveryLimit.
func (l *DeliveryLimits) HighestCount(group string) int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.maxSeenCounts[group]
}

// Delivered learns from a delivery: the group's limit is at least as high as its delivery counts.
func (l *DeliveryLimits) Delivered(d *Delivery) {
	count := 0
	for i := range d.Acquired {
		count = max(count, int(d.Acquired[i].DeliveryCount))
	}

	if count <= MinDeliveryLimit {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if count <= l.maxSeenCounts[d.Group] {
		return
	}
	if l.maxSeenCounts == nil || len(l.maxSeenCounts) >= maxLimitGroups { // groups that still exist are learned again
		l.maxSeenCounts = map[string]int{}
	}
	l.maxSeenCounts[d.Group] = count
}
