package dlq

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/topics"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// CheckRetry is like Check, for the setting retry: the ACLs, and the subscriptions, start offsets and delivery limits of
// the groups that the user can see. It demands the ACLs of the scheduler only with RunsScheduler. limit may be nil.
func (c *Config) CheckRetry(ctx context.Context, limit redrive.ConfiguredLimit) (notes []error, err error) {
	if len(c.RetryRoutes()) == 0 {
		return nil, nil
	}

	plan := c.newRetryPlan(c.Cluster.Options, limit)
	plan.IsProxy = true
	if !c.RunsScheduler() {
		plan.SchedulerGroup = ""
	}
	return topics.CheckRetry(ctx, plan)
}

// CheckScheduler is like CheckRetry, for a user that only runs the scheduler, with the options client.
func (c *Config) CheckScheduler(
	ctx context.Context,
	client []kgo.Opt,
	limit redrive.ConfiguredLimit,
) (notes []error, err error) {
	if len(c.RetryRoutes()) == 0 {
		return nil, nil
	}
	return topics.CheckRetry(ctx, c.newRetryPlan(func() ([]kgo.Opt, error) { return client, nil }, limit))
}

// newRetryPlan returns the plan for the scheduler's user. The configuration must have retries.
func (c *Config) newRetryPlan(options func() ([]kgo.Opt, error), limit redrive.ConfiguredLimit) topics.RetryPlan {
	if limit == nil {
		limit = func(string) int { return c.writtenDeliveryLimit() }
	}

	routes := c.RetryRoutes()
	return topics.RetryPlan{
		Plan:            c.newCheckPlan(),
		Cluster:         topics.Cluster{Key: "cluster", Bootstrap: c.Cluster.firstBootstrap(), Options: options},
		Key:             routes[len(routes)-1].Key,
		SchedulerGroup:  "ackproxy-redrive.scheduler." + c.hashRouting(),
		RetriesSource:   slices.ContainsFunc(routes, func(r RetryRoute) bool { return r.Retry.To == RetryToSource }),
		FindRoute:       func(group, topic string) (topics.Route, bool) { return c.findRouteToCheck(options, group, topic) },
		ConfiguredLimit: limit,
	}
}

// findRouteToCheck passes over the rules for some principals, because the brokers do not name the users of members.
func (c *Config) findRouteToCheck(options func() ([]kgo.Opt, error), group, topic string) (topics.Route, bool) {
	route, hasRetry := c.FindRetry(group, topic, "")
	if !hasRetry {
		return topics.Route{}, false
	}

	routes := c.RetryRoutes()
	i := slices.IndexFunc(routes, func(r RetryRoute) bool {
		return r.Match.Group.Match(group) && r.Match.Topic.Match(route.SourceTopic) && r.Match.Principal.Match("")
	})
	checkSending := func(ctx context.Context) (string, error) {
		client, err := options()
		if err != nil {
			return "", err
		}
		return redrive.CheckRoute(ctx, client, route)
	}

	return topics.Route{
		Key:          routes[max(i, 0)].Key,
		Group:        group,
		SourceTopic:  route.SourceTopic,
		DLQTopic:     route.DLQTopic,
		Target:       route.Target,
		CheckSending: checkSending,
	}, true
}

// isRetryTopic reports whether a topic has the name of some group's retry topic.
func (c *Config) isRetryTopic(topic string) bool {
	var names dlqname.Scheme
	for _, route := range c.RetryRoutes() {
		if route.Retry.To != RetryToSource {
			names.Templates = append(names.Templates, route.Retry.To)
		}
	}
	return names.Matches(topic)
}
