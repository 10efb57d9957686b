package dlq

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// RetryToSource as Retry.To sends a job back to its own topic.
const RetryToSource = "source"

// Retry lets failed jobs run again by themselves. The zero value stands for no retries.
type Retry struct {
	To           string       `yaml:"to" help:"where a failed job is sent again: source, for a topic that one group reads, or a topic such as retry.{group}.{topic}, to which the group subscribes"`
	Rounds       int          `yaml:"rounds" default:"25" min:"1" max:"1000" help:"how often a job is sent again. Each round has all delivery attempts of its group"`
	Backoff      RetryBackoff `yaml:"backoff" default:"15s..6h" help:"first and longest wait before a round; it doubles each time"`
	After        []string     `yaml:"after" default:"release" one:"release,reject,crash,policy" help:"which failures are retried: a Release of the last attempt, a Reject, a crash or an expired lock, and a Reject by a rule or policy"`
	IgnoreGroups []string     `yaml:"ignore_groups" help:"other groups that may get the copies of a job"`
	Scheduler    bool         `yaml:"scheduler" default:"true" help:"false: this process only schedules jobs, and ackproxy dlq scheduler sends them"`

	isOff bool // written as false
}

// RetryBackoff has the first and the longest wait before a round.
type RetryBackoff struct{ First, Max time.Duration }

// UnmarshalText reads 15s..6h, or one duration for all rounds.
func (b *RetryBackoff) UnmarshalText(text []byte) error {
	first, longest, isRange := strings.Cut(string(text), "..")
	if !isRange {
		longest = first
	}

	var firstErr, maxErr error
	b.First, firstErr = settings.ParseDuration(strings.TrimSpace(first))
	b.Max, maxErr = settings.ParseDuration(strings.TrimSpace(longest))
	switch {
	case firstErr != nil || maxErr != nil || strings.HasPrefix(longest, "."): // 1m...1h would end at a tenth of an hour
		return settings.InvalidValuef("write 15s..6h, or 5m", "%q is neither a duration nor two of them", text)
	case b.Max < b.First:
		return settings.InvalidValuef("write the first wait first, as in 15s..6h", "%q gets shorter", text)
	case b.First < time.Second || b.Max > letter.MaxDelay:
		return settings.InvalidValuef("write waits from 1s to 1d", "%q is out of range", text)
	}
	return nil
}

// delay returns the wait after so many rounds, without jitter.
func (b RetryBackoff) delay(rounds int) time.Duration {
	const maxShift = 17 // takes a second beyond MaxDelay, and MaxDelay to no overflow
	delay := b.First
	for range min(rounds, maxShift) {
		delay = min(2*delay, b.Max)
	}
	return delay
}

// TotalDelay returns for how long a job that always fails waits for all its rounds, without jitter.
func (r *Retry) TotalDelay() (total time.Duration) {
	for rounds := range r.Rounds {
		total += r.Backoff.delay(rounds)
	}
	return total
}

const retryTargetHint = "write source if only one group reads the topic, because every group gets the copies. " +
	"Otherwise write retry.{group}.{topic}, and let the group subscribe to that topic too"

// UnmarshalText reads retry: false.
func (r *Retry) UnmarshalText(text []byte) error {
	if !strings.EqualFold(string(text), "false") {
		return settings.InvalidValuef("write false, or settings such as {to: source}", "%q does not say where jobs go", text)
	}
	*r = Retry{isOff: true}
	return nil
}

// Validate implements settings.Validator.
func (r *Retry) Validate(errs *settings.Mistakes, key string) {
	if r.isOff {
		return
	}
	if at := settings.Join(key, "to"); r.To == "" && !errs.Has(at) {
		errs.Add(at, "is missing: it says where a failed job is sent again", retryTargetHint)
	}
	if at := settings.Join(key, "after"); len(r.After) == 0 && !errs.Has(at) {
		errs.Add(at, "the list is empty, so no job would be retried", "write release, reject, crash or policy")
	}
}

// RetryRoute is a part of the routing whose jobs are retried.
type RetryRoute struct {
	Key      string // of Retry in the configuration
	Match    Match
	DLQTopic string // a template
	Retry    *Retry
}

// RetryRoutes returns the routes with retries, in the order in which they are tried.
func (c *Config) RetryRoutes() (routes []RetryRoute) {
	for i := range c.Rules {
		rule := &c.Rules[i]
		route := RetryRoute{Key: "retry", Match: rule.Match, DLQTopic: cmp.Or(rule.Target, c.Topic), Retry: c.retryOf(rule)}
		if rule.Retry != nil {
			route.Key = fmt.Sprintf("rules[%d].retry", i)
		}
		if route.Retry != nil {
			routes = append(routes, route)
		}
	}

	if retry := c.retryOf(nil); retry != nil {
		everything := Match{Group: pattern.All, Topic: pattern.All, Principal: pattern.All}
		routes = append(routes, RetryRoute{Key: "retry", Match: everything, DLQTopic: c.Topic, Retry: retry})
	}
	return routes
}

// retryOf returns the retries of a rule, or nil for none. Without a rule, it returns the policy's.
func (c *Config) retryOf(rule *Rule) *Retry {
	retry := c.Retry
	if rule != nil && rule.Retry != nil {
		retry = rule.Retry
	}
	if retry == nil || retry.isOff {
		return nil
	}
	return retry
}

// RunsScheduler reports whether the process of the policy should also send the retries.
func (c *Config) RunsScheduler() bool {
	routes := c.RetryRoutes()
	return len(routes) > 0 && !slices.ContainsFunc(routes, func(route RetryRoute) bool { return !route.Retry.Scheduler })
}

// checkRetry checks the retries against the other settings.
func (c *Config) checkRetry(errs *settings.Mistakes) {
	for i := range c.Rules {
		if rule := &c.Rules[i]; rule.Cluster != "" && c.retryOf(rule) != nil {
			errs.Add(fmt.Sprintf("rules[%d].cluster", i), "jobs cannot be retried from another cluster",
				"add retry: false to the rule")
		}
	}

	for _, route := range c.RetryRoutes() {
		if errs.Has(route.Key) {
			continue
		}
		retention := cmp.Or(c.Create, &Create{}).Retention
		switch {
		case c.OmitPayload:
			errs.Add(route.Key, "a job cannot be sent again without its payload", "remove payload: omitted")
		case c.StandDown:
			errs.Add(route.Key, "the broker's own dead letters get no rounds", "remove stand_down")
		case retention != 0 && retention <= route.Retry.Backoff.Max:
			errs.Add(route.Key, "create.retention would delete a job while it waits for its round",
				"raise create.retention, or lower backoff")
		case route.Retry.To != "" && route.Retry.To != RetryToSource:
			c.checkRetryTopic(errs, route)
		}
	}
}

func (c *Config) checkRetryTopic(errs *settings.Mistakes, route RetryRoute) {
	key := route.Key + ".to"
	template := route.Retry.To
	example := strings.NewReplacer(topicPlaceholder, "t", groupPlaceholder, "g").Replace(template)
	topics := strings.Count(template, topicPlaceholder)
	switch {
	case errs.Has(key):
	case !topicname.IsLegal(example):
		errs.Add(key, fmt.Sprintf("%q does not make the name of a topic", template),
			"write letters, digits, dots, dashes, underscores, {group} and {topic}")
	case template == topicPlaceholder:
		errs.Add(key, "that is the source topic", "write source")
	case topics > 1, topics == 0 && strings.ContainsAny(string(route.Match.Topic), "*?"):
		errs.Add(key, fmt.Sprintf("%q needs {topic} once, so that each source topic has its own retry topic", template),
			retryTargetHint)
	case c.isDeadLetterTopic(example), strings.HasPrefix(template, dlqname.ScheduledPrefix):
		errs.Add(key, fmt.Sprintf("%q is a name for dead letters", template), "write retry.{group}.{topic}")
	}
}

// checkRetryCluster follows the resolution of the clusters.
func (c *Config) checkRetryCluster(errs *settings.Mistakes, up *Upstream) {
	routes := c.RetryRoutes()
	var source []string
	switch {
	case len(routes) == 0:
		return
	case c.Source != nil:
		source = c.Source.Bootstrap
	case up != nil:
		source = up.Bootstrap
	}

	isShared := func(address string) bool { return slices.Contains(source, address) }
	if len(source) > 0 && !slices.ContainsFunc(c.Cluster.Bootstrap, isShared) {
		errs.Add(routes[0].Key, "jobs cannot be retried from another cluster",
			"remove cluster.bootstrap, or give source the same address if it is the consumers' cluster")
	}
}
