package chaos

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
)

// fetchErrors lists what brokers return for the fetch of one partition in a ShareFetch. They never return
// OFFSET_OUT_OF_RANGE, but move the start offset.
var fetchErrors = []string{
	// from reading the log: ReplicaManager.readFromLog
	"CORRUPT_MESSAGE", "KAFKA_STORAGE_ERROR", "NOT_LEADER_OR_FOLLOWER", "FENCED_LEADER_EPOCH", "UNKNOWN_LEADER_EPOCH",
	"REPLICA_NOT_AVAILABLE", "INCONSISTENT_TOPIC_ID", "UNKNOWN_SERVER_ERROR",
	// from checking the request: KafkaApis
	"TOPIC_AUTHORIZATION_FAILED", "UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_ID",
	// from loading the state of the group: SharePartition.fetchPersisterError
	"COORDINATOR_NOT_AVAILABLE", "GROUP_ID_NOT_FOUND",
}

func isFetchError(e errorCode) bool {
	return slices.ContainsFunc(fetchErrors, func(name string) bool { return errorCodesByName[name] == e.code })
}

// explainUnrealisticFetchError returns why no broker fails the fetch of a partition with an error, or "".
func explainUnrealisticFetchError(e errorCode) (problem string) {
	if isFetchError(e) {
		return ""
	}
	return "brokers are not known to fail the fetch of a partition with " + e.name
}

func (r *Rule) hasFetchError() bool { return r.Do.FetchError.name != "" }

// validateFetchError checks a rule whose only fault is fetch_error, and makes ShareFetch its default API.
func (r *Rule) validateFetchError(errs *settings.Mistakes, key string) {
	match := &r.Match
	if match.API == nil {
		match.API = []API{ShareFetch}
	}

	switch problem := explainUnrealisticFetchError(r.Do.FetchError); {
	case !slices.Equal(match.API, []API{ShareFetch}):
		errs.Add(key+".match.api", "fetch_error works only with ShareFetch", "write api: ShareFetch")
	case match.Offsets != nil || match.Type != nil || match.DeliveryCount != nil:
		errs.Add(key+".match", "a fetch names no records", "remove offsets, type and delivery_count")
	case r.Do.Delay > 0 || r.Do.Jitter > 0:
		errs.Add(key+".do", "a delay cannot be combined with fetch_error", "write a second rule for the delay")
	case problem != "" && !r.Do.Force:
		errs.Add(key+".do.fetch_error", problem,
			"write one of "+strings.Join(fetchErrors, ", ")+"; force: true allows it anyway")
	}
}

// applyFetchErrorRules applies the rules with fetch_error. The targets are the partitions of the share session.
func (b *interceptionBuilder) applyFetchErrorRules() {
	// The whole fetch takes no records, so it must have no protected topic.
	protected := b.isConnectionProtected() || slices.ContainsFunc(b.targets, func(t policy.Target) bool {
		return b.isTopicProtected(t.Topic)
	})
	acknowledges := hasAcknowledgements(b.request)
	for i := range b.policy.rules {
		switch rule := &b.policy.rules[i]; {
		case !rule.hasFetchError():
		case rule.recordMissIf(missOtherClient, !rule.Match.toSelector().MatchesMember(b.request)):
		case rule.recordMissIf(missNoAck, rule.Match.Acknowledgements == acksPresent && !acknowledges):
		case rule.recordMissIf(missOtherTarget, rule.Match.Acknowledgements == acksAbsent && acknowledges):
		case rule.recordMissIf(missProtected, protected):
		default:
			b.failMatchingPartitions(rule)
		}
	}
}

func (b *interceptionBuilder) failMatchingPartitions(rule *armedRule) {
	for i, t := range b.targets {
		if rule.recordMissIf(missOtherTarget, !rule.Match.matchesTarget(t)) ||
			rule.recordMissIf(missEarlierRule, b.errors[i].Code != 0) {
			continue
		}
		if rule.decideInjection(rule.keyFromMatchNumber(), b.sinceArmed, &b.policy.limits) {
			b.setTargetError(rule, i)
			b.recordFault(rule, "fetch_error")
		}
	}
}

func hasAcknowledgements(r *policy.Request) bool {
	for topic := range r.Topics.All() {
		for partition := range topic.Partitions.All() {
			if partition.Batches.Len() > 0 {
				return true
			}
		}
	}
	return false
}
