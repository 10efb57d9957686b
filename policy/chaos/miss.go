package chaos

// missReason says why a rule has injected no fault into a request. With a greater value, the rule came nearer to a
// fault.
type missReason uint8

const (
	missNoRequest missReason = iota
	missOtherClient
	missNoAck
	missOtherTarget
	missEarlierRule
	missProtected
	missDeliveryCount
	missHoldsOtherRecords
	missNoLock
	missNotDue
)

var missTexts = [...]string{
	missNoRequest:         "no such request has come through this proxy since the rule was armed",
	missOtherClient:       "requests came only from other groups or clients",
	missNoAck:             "the consumer has sent requests, but no acknowledgement, since the rule was armed",
	missOtherTarget:       "no request had the topic, partition, offset, type or other content that the rule names",
	missEarlierRule:       "an earlier rule has already injected a fault into the requests",
	missProtected:         "the requests concerned a protected group, topic or principal",
	missDeliveryCount:     "the records were not known to be at their first delivery, or at the one in match.delivery_count",
	missHoldsOtherRecords: "the consumer held records that are protected, or not at their first delivery or the one in match.delivery_count",
	missNoLock:            "the records had no known lock that ends within 5 minutes",
	missNotDue:            `requests have matched, but the rule's "when" has chosen none`,
}

// recordMissIf returns applies, and remembers the reason if it is true.
func (rule *armedRule) recordMissIf(reason missReason, applies bool) (isMiss bool) {
	if applies {
		rule.nearestMiss = max(rule.nearestMiss, reason)
	}
	return applies
}
