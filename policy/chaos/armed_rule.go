package chaos

import (
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// matchRequestOrRecordMiss reports whether a rule applies to a request. It records the reason of a miss, and ignores
// the records that the request acknowledges.
func (rule *armedRule) matchRequestOrRecordMiss(r *policy.Request) (ruleApplies bool) {
	m := &rule.Match
	if api, ok := apiByCarrier[r.Carrier]; !ok || !slices.Contains(m.apisOrDefault(), api) ||
		rule.recordMissIf(missOtherClient, !m.toSelector().MatchesMember(r)) {
		return false
	}
	if len(r.Partitions) > 0 {
		return !rule.recordMissIf(missOtherTarget, m.Acknowledgements == acksAbsent)
	}
	needsAcks := m.Acknowledgements == acksPresent || m.hasRecordConditions() || rule.Do.Error.name != "" ||
		rule.Do.Hold > 0
	return !rule.recordMissIf(missNoAck, needsAcks)
}

// matchesPartition reports whether a rule applies to the acknowledgements for a partition.
func (m *Match) matchesPartition(p *policy.Partition) bool {
	s := m.toSelector()
	return !p.Malformed && s.MatchesPartition(p.Index) && s.MatchesTopic(p.Topic, p.TopicID) &&
		slices.ContainsFunc(p.Ranges, func(r policy.Range) bool {
			return s.MatchesType(r.Type) && s.MatchesOffsets(r.First, r.Last)
		})
}

var apiByCarrier = map[policy.Carrier]API{
	policy.ShareFetch:       ShareFetch,
	policy.ShareAcknowledge: ShareAcknowledge,
	policy.NoCarrier:        ShareGroupHeartbeat,
}

// matchesDeliveryCount accepts only first deliveries, unless the rule names delivery counts.
func (m *Match) matchesDeliveryCount(count int16) bool {
	if m.DeliveryCount == nil {
		return count == 1
	}
	return m.toSelector().MatchesCount(count)
}

// armedRule is a rule with its counts. The policy's lock guards it.
type armedRule struct {
	*Rule
	description string
	seed        uint64
	matched     int // how often the rule has matched
	injected    int // how many faults it has injected
	suppressed  int // how many faults a limit has prevented
	nearestMiss missReason

	shortened   int // delays that a lock has limited
	delaysUntil time.Time
}

// decideInjection counts a match, and decides whether it gets a fault. The random choice depends on matchKey, so that
// it is the same in each run, whatever else happens.
func (rule *armedRule) decideInjection(matchKey string, sinceArmed time.Duration, limits *Limits) (shouldInject bool) {
	w := &rule.When
	rule.nearestMiss = missNotDue
	if w.Between != nil && (sinceArmed < w.Between.from || sinceArmed >= w.Between.to) {
		return false
	}

	rule.matched++
	hit := true
	switch {
	case w.Once:
		hit = rule.matched == 1
	case w.Nth > 0:
		hit = rule.matched == w.Nth
	case w.Every > 0:
		hit = rule.matched%w.Every == 0
	case w.First > 0:
		hit = rule.matched <= w.First
	case w.Probability > 0:
		hit = rule.seededRandom(matchKey) < float64(w.Probability)
	}

	if !hit || (w.Times > 0 && rule.injected >= w.Times) {
		return false
	}
	if !limits.allowsAnotherFault(rule.injected, rule.matched) {
		rule.suppressed++
		return false
	}

	rule.injected++
	return true
}

// seededRandom returns a number from 0 to 1. It depends only on the seed, the rule and matchKey.
func (rule *armedRule) seededRandom(matchKey string) float64 {
	h := fnv.New64a()
	h.Write([]byte(rule.Name + "\x00" + matchKey))
	return rand.New(rand.NewPCG(rule.seed, h.Sum64())).Float64()
}

// jitteredDelay returns how long the rule delays a request or a response.
func (rule *armedRule) jitteredDelay(matchKey string) time.Duration {
	return rule.Do.Delay + time.Duration(rule.seededRandom("jitter "+matchKey)*float64(rule.Do.Jitter))
}

// keyFromMatchNumber identifies a match by its number. It is for matches that have no better identification.
func (rule *armedRule) keyFromMatchNumber() string { return strconv.Itoa(rule.matched) }

// stablePartitionKey identifies the acknowledgements for a partition. It does not use topic ids and member ids, because
// those differ in each run.
func stablePartitionKey(r *policy.Request, p *policy.Partition) string {
	b := append(append(make([]byte, 0, 64), r.GroupID...), 0)
	b = append(append(b, p.Topic...), 0)
	b = strconv.AppendInt(b, int64(p.Index), 10)
	b = strconv.AppendInt(append(b, 0), p.Ranges[0].First, 10)
	if len(p.Acquired) > 0 {
		b = strconv.AppendInt(append(b, 0), int64(p.Acquired[0].DeliveryCount), 10)
	}
	return string(b)
}

// Limits restrict the faults of an armed scenario. The zero value has no limits.
type Limits struct {
	Ratio float64 // greatest share of the matches that a rule may affect
	Times int     // greatest number of faults for each rule
}

// allowsAnotherFault ignores Ratio for the first fault.
func (l *Limits) allowsAnotherFault(injected, matched int) bool {
	times := l.Times
	ratio := l.Ratio
	if times == 0 {
		times = math.MaxInt
	}
	withinRatio := ratio == 0 || injected == 0 || float64(injected+1) <= ratio*float64(matched)
	return injected < times && withinRatio
}
