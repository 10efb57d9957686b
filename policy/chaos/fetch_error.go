package chaos

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/policy"
)

// fetchErrors lists what brokers return for the fetch of one partition in a ShareFetch. They never return OFFSET_OUT_OF_RANGE,
// but move the start offset.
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
	return slices.ContainsFunc(fetchErrors, func(name string) bool { return names[name] == e.code })
}

// illegalForFetch returns why no broker fails the fetch of a partition with an error, or "".
func illegalForFetch(e errorCode) (problem string) {
	if isFetchError(e) {
		return ""
	}
	return "brokers are not known to fail the fetch of a partition with " + e.name
}

func (r *Rule) failsFetches() bool { return r.Do.FetchError.name != "" }

// validateFetchError checks a rule whose only fault is fetch_error, and makes ShareFetch its default API.
func (r *Rule) validateFetchError(m *settings.Mistakes, key string) {
	match := &r.Match
	if match.API == nil {
		match.API = []API{ShareFetch}
	}
	switch problem := illegalForFetch(r.Do.FetchError); {
	case !slices.Equal(match.API, []API{ShareFetch}):
		m.Add(key+".match.api", "fetch_error works only with ShareFetch", "write api: ShareFetch")
	case match.Offsets != nil || match.Type != nil || match.DeliveryCount != nil:
		m.Add(key+".match", "a fetch names no records", "remove offsets, type and delivery_count")
	case r.Do.Delay > 0 || r.Do.Jitter > 0:
		m.Add(key+".do", "a delay cannot be combined with fetch_error", "write a second rule for the delay")
	case problem != "" && !r.Do.Force:
		m.Add(key+".do.fetch_error", problem, "write one of "+strings.Join(fetchErrors, ", ")+"; force: true allows it anyway")
	}
}

// failFetches applies the rules with fetch_error. The targets are the partitions of the share session.
func (s *interception) failFetches() {
	// The whole fetch takes no records, so it must have no protected topic.
	protected := s.protectedConnection() || slices.ContainsFunc(s.targets, func(t policy.Target) bool { return s.protectedTopic(t.Topic) })
	acknowledges := hasAcknowledgements(s.request)
	for i := range s.policy.rules {
		switch a := &s.policy.rules[i]; {
		case !a.failsFetches():
		case a.misses(otherClient, !a.Match.selector().MatchesMember(s.request)):
		case a.misses(noAcknowledgement, a.Match.Acknowledgements == some && !acknowledges):
		case a.misses(otherTarget, a.Match.Acknowledgements == none && acknowledges):
		case a.misses(isProtected, protected):
		default:
			s.failPartitions(a)
		}
	}
}

func (s *interception) failPartitions(a *armed) {
	for i, t := range s.targets {
		if a.misses(otherTarget, !a.Match.coversTarget(t)) || a.misses(earlierRule, s.errors[i].Code != 0) {
			continue
		}
		if a.strikes(a.turn(), s.since, &s.policy.limits) {
			s.failTarget(a, i)
			s.note(a, "fetch_error")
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
