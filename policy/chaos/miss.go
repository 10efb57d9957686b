package chaos

// missReason says why a rule has injected no fault into a request. With a greater value, the rule came nearer to a fault.
type miss uint8

const (
	noRequest miss = iota
	otherClient
	noAcknowledgement
	otherTarget
	earlierRule
	isProtected
	otherDelivery
	holdsOthers
	noLock
	notDue
)

var missTexts = [...]string{
	noRequest:         "no such request has come through this proxy since the rule was armed",
	otherClient:       "requests came only from other groups or clients",
	noAcknowledgement: "the consumer has sent requests, but no acknowledgement, since the rule was armed",
	otherTarget:       "no request had the topic, partition, offset, type or other content that the rule names",
	earlierRule:       "an earlier rule has already injected a fault into the requests",
	isProtected:       "the requests concerned a protected group, topic or principal",
	otherDelivery:     "the records were not known to be at their first delivery, or at the one in match.delivery_count",
	holdsOthers:       "the consumer held records that are protected, or not at their first delivery or the one in match.delivery_count",
	noLock:            "the records had no known lock that ends within 5 minutes",
	notDue:            `requests have matched, but the rule's "when" has chosen none`,
}

// misses returns applies, and remembers the reason if it is true.
func (a *armed) misses(why miss, applies bool) bool {
	if applies {
		a.nearest = max(a.nearest, why)
	}
	return applies
}
