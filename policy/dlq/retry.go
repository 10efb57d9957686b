package dlq

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file decides whether a failed record gets a round, when, and where it goes.

const (
	// lateAcceptWait outlasts the minute in which a proxy notes a late Accept, and a leader's election.
	lateAcceptWait = 75 * time.Second
	// maxJitter spreads the jobs of one outage.
	maxJitter = 0.2
)

// failureKinds has the values of Retry.After.
var failureKinds = map[letter.Reason]string{
	letter.ReleaseAtLimit:     "release",
	letter.ClientReject:       "reject",
	letter.LockExpiredAtLimit: "crash",
	letter.ByPolicy:           "policy",
}

var (
	// blamelessCauses end a last delivery without any fault of the job.
	blamelessCauses = []string{
		wiring.LeaseReasons[policy.ProxyStopped],
		wiring.LeaseReasons[policy.BrokerClosed],
		wiring.LeaseReasons[policy.LeaderChanged],
		letter.CauseEndNotLogged,
		letter.CauseBrokerStalled,
	}
	// undecidedCauses end a last delivery whose job may still be accepted.
	undecidedCauses = []string{
		wiring.LeaseReasons[policy.LockExpired],
		wiring.LeaseReasons[policy.BrokerClosed],
		wiring.LeaseReasons[policy.LeaderChanged],
		letter.CauseBrokerStalled,
	}
)

// planRound returns what a dead letter says about rounds, or nil.
func (c *Config) planRound(deadLetter *letter.Letter, to destination) *letter.Retry {
	if to.retry == nil && to.sourceTopic == deadLetter.Topic {
		return nil
	}

	plan := &letter.Retry{}
	if to.sourceTopic != deadLetter.Topic {
		plan.SourceTopic = to.sourceTopic
	}
	if to.retry == nil {
		return plan
	}
	if deadLetter.Source != nil {
		plan.Rounds, plan.Job = letter.PastRounds(deadLetter.Source.Headers, deadLetter.Group, to.sourceTopic)
	}

	kind := failureKinds[deadLetter.Reason]
	target := to.retry.target(deadLetter.Group, to.sourceTopic)
	switch {
	case !slices.Contains(to.retry.After, kind) && !slices.Contains(blamelessCauses, deadLetter.Cause):
		plan.NoRetry = "retry.after does not have " + kind
	case plan.Rounds >= to.retry.Rounds:
		plan.NoRetry = "it has had all its rounds"
	case deadLetter.Source == nil:
		plan.NoRetry = letter.NoRetryWithoutPayload
	case deadLetter.Topic == "":
		plan.NoRetry = "the name of its topic was not known"
	case !topicname.IsLegal(dlqname.Scheduled(to.topic)) || !topicname.IsLegal(target):
		plan.NoRetry = "the name of its scheduled topic or retry topic would be too long"
	default:
		plan.Due = deadLetter.Time.Add(to.retry.Backoff.delayWithJitter(deadLetter, plan.Rounds))
	}
	return plan
}

// delayWithJitter takes the jitter from the id, so that all dead letters of one failure agree.
func (b RetryBackoff) delayWithJitter(deadLetter *letter.Letter, rounds int) time.Duration {
	hash := sha256.Sum256([]byte(deadLetter.ID()))
	share := float64(binary.BigEndian.Uint32(hash[:])) / math.MaxUint32

	delay := b.delay(rounds)
	jitter := time.Duration(float64(delay) * maxJitter * share)
	if delay+jitter <= b.Max {
		delay += jitter
	} else {
		delay = max(delay-jitter, b.First)
	}

	if slices.Contains(undecidedCauses, deadLetter.Cause) {
		return max(delay, lateAcceptWait)
	}
	return delay
}

// target returns the topic for the copies of a group's jobs.
func (r *Retry) target(group, sourceTopic string) string {
	if r.To == RetryToSource {
		return sourceTopic
	}
	return strings.ReplaceAll(fillInGroup(r.To, group), topicPlaceholder, sourceTopic)
}

// SourceTopic returns the source topic of a group's retry topic, and any other topic as it is.
func (c *Config) SourceTopic(group, topic string) string {
	for i := range c.Rules {
		rule := &c.Rules[i]
		if source, ok := c.retryOf(rule).findSource(group, topic, &rule.Match); ok {
			return source
		}
	}
	if source, ok := c.retryOf(nil).findSource(group, topic, nil); ok {
		return source
	}
	return topic
}

// findSource is the reverse of target. r and match may be nil.
func (r *Retry) findSource(group, topic string, match *Match) (source string, isRetryTopic bool) {
	if r == nil || r.To == RetryToSource || (match != nil && !match.Group.Match(group)) {
		return "", false
	}

	prefix, suffix, hasTopic := strings.Cut(fillInGroup(r.To, group), topicPlaceholder)
	if !hasTopic { // only a rule for one topic can have such a name
		return string(match.Topic), topic == prefix
	}

	source, hasPrefix := strings.CutPrefix(topic, prefix)
	source, hasSuffix := strings.CutSuffix(source, suffix)
	return source, hasPrefix && hasSuffix && source != "" && (match == nil || match.Topic.Match(source))
}

// FindRetry is a redrive.FindRoute.
func (c *Config) FindRetry(group, topic, principal string) (route redrive.Route, hasRetry bool) {
	if group == "" || !topicname.IsLegal(topic) {
		return redrive.Route{}, false
	}
	to, err := c.resolveDestination(&letter.Letter{Group: group, Topic: topic, Principal: principal})
	if err != nil || to.retry == nil {
		return redrive.Route{}, false
	}

	return redrive.Route{
		DLQTopic:      to.topic,
		Group:         group,
		SourceTopic:   to.sourceTopic,
		Target:        to.retry.target(group, to.sourceTopic),
		IgnoredGroups: to.retry.IgnoreGroups,
	}, true
}

// SchedulerOptions returns the options for redrive.RunScheduler. The error is a *policy.ConfigError.
func (c *Config) SchedulerOptions() (redrive.SchedulerOptions, error) {
	client, err := c.Cluster.Options()
	if err != nil {
		return redrive.SchedulerOptions{}, err
	}

	o := redrive.SchedulerOptions{
		Client:        client,
		Name:          c.hashRouting(),
		FindRoute:     c.FindRetry,
		IsDLQTopic:    c.isDeadLetterTopic,
		ShortestDelay: letter.MaxDelay,
	}
	for _, route := range c.RetryRoutes() {
		o.ShortestDelay = min(o.ShortestDelay, route.Retry.Backoff.First)
	}
	if c.Create != nil {
		o.NewTopics = &redrive.NewTopics{Replicas: int16(c.Create.Replication)}
	}
	return o, nil
}

// hashRouting is equal for configurations whose schedulers can stand in for each other.
func (c *Config) hashRouting() string {
	type route struct {
		Match        Match
		DLQTopic, To string
	}
	describe := func(match Match, dlqTopic string, retry *Retry) route {
		if retry == nil {
			return route{Match: match}
		}
		return route{Match: match, DLQTopic: dlqTopic, To: retry.To}
	}

	routes := []route{describe(Match{}, c.Topic, c.retryOf(nil))}
	for i := range c.Rules {
		rule := &c.Rules[i]
		routes = append(routes, describe(rule.Match, rule.Target, c.retryOf(rule)))
	}
	text, _ := json.Marshal(routes) // it has only strings
	return fmt.Sprintf("%.6x", sha256.Sum256(text))
}

// warnIfUnscheduled looks at a dead letter that is in its topic.
func (p *Policy) warnIfUnscheduled(r *letter.Record) {
	if n := len(r.Headers); n > 0 && string(r.Headers[n-1].Value) == letter.NoRetryUnwritable {
		topic := dlqname.Scheduled(r.Topic)
		p.notices.Send(p.log.Warn().Str("topic", topic), time.Minute, "failed jobs get no rounds, and are open in "+r.Topic+
			", because "+topic+" does not take them (ackproxy validate --online says why)")
	}
}
