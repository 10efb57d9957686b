package config

import (
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// SourceTopics returns what leads from the retry topics of all dlq policies to their source topics. It returns nil if
// there is no retry topic.
func (c *Config) SourceTopics() wiring.SourceTopics {
	hasOwnTopic := func(route dlq.RetryRoute) bool { return route.Retry.To != dlq.RetryToSource }
	var policies []*dlq.Config
	for _, p := range c.Policies {
		if p.Implementation() != "dlq" {
			continue
		}
		if parsed := p.Settings().DLQ; slices.ContainsFunc(parsed.RetryRoutes(), hasOwnTopic) {
			policies = append(policies, &parsed)
		}
	}
	if policies == nil {
		return nil
	}

	return func(group, topic string) string {
		for _, parsed := range policies {
			if sourceTopic := parsed.SourceTopic(group, topic); sourceTopic != topic {
				return sourceTopic
			}
		}
		return topic
	}
}

// RetryTopics returns the names of the retry topics as they are written, sorted.
func (c *Config) RetryTopics() (templates []string) {
	for _, route := range c.retryRoutes() {
		if route.Retry.To != dlq.RetryToSource {
			templates = append(templates, route.Retry.To)
		}
	}
	slices.Sort(templates)
	return slices.Compact(templates)
}

func (c *Config) retryRoutes() (routes []dlq.RetryRoute) {
	for _, p := range c.Policies {
		if parsed := p.Settings().DLQ; p.Implementation() == "dlq" {
			routes = append(routes, parsed.RetryRoutes()...)
		}
	}
	return routes
}

// HasRetries reports whether a dlq policy schedules failed jobs.
func (c *Config) HasRetries() bool { return len(c.retryRoutes()) > 0 }

// MayScheduleFor reports whether a policy may write to the scheduled topic of a dead-letter topic.
func MayScheduleFor(parsed *dlq.Config, dlqTopic string) bool {
	return slices.ContainsFunc(parsed.RetryRoutes(), func(route dlq.RetryRoute) bool {
		prefix, suffix, hasTopic := strings.Cut(route.DLQTopic, "{topic}")
		if !hasTopic || strings.Contains(prefix+suffix, "{") {
			return dlqname.Scheme{Templates: []string{route.DLQTopic}}.Matches(dlqTopic)
		}

		// The name tells the source topic, which a rule may exempt. A pattern stands for the names that it matches.
		sourceTopic := strings.TrimSuffix(strings.TrimPrefix(dlqTopic, prefix), suffix)
		found, hasRetry := parsed.FindRetry(string(route.Match.Group), sourceTopic, string(route.Match.Principal))
		return hasRetry && found.DLQTopic == dlqTopic
	})
}
