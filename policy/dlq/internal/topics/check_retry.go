package topics

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

// madeUpGroup stands for the groups that the brokers do not know yet.
const madeUpGroup = "ackproxy-validate"

// RetryPlan is what CheckRetry needs to know of a configuration.
type RetryPlan struct {
	Plan
	Cluster Cluster
	Key     string // for what concerns all routes

	IsProxy        bool   // the user writes dead letters
	SchedulerGroup string // empty: the user runs no scheduler
	RetriesSource  bool   // some jobs return to their source topic

	FindRoute       func(group, topic string) (route Route, hasRetry bool)
	ConfiguredLimit func(group string) int
}

// Route is the way of the failed jobs of one group and one topic.
type Route struct {
	Key                                  string // of the setting retry
	Group, SourceTopic, DLQTopic, Target string

	// CheckSending returns what keeps the scheduler from sending now, or "".
	CheckSending func(context.Context) (problem string, err error)
}

// CheckRetry checks that failed jobs can be retried, and changes nothing. Its results are like the results of Check.
func CheckRetry(ctx context.Context, plan RetryPlan) (notes []error, err error) {
	c := &retryChecker{checker: checker{plan: plan.Plan}, retry: plan, checked: map[string]bool{}}
	c.connectAndCheck(ctx, &plan.Cluster, func() { c.checkAll(ctx) })
	return c.notes, errors.Join(c.errs...)
}

type retryChecker struct {
	checker
	retry   RetryPlan
	checked map[string]bool // the results of permission checks, which routes share
}

func (c *retryChecker) isScheduler() bool { return c.retry.SchedulerGroup != "" }

func (c *retryChecker) checkAll(ctx context.Context) {
	if c.isScheduler() {
		c.checkSchedulerAccess(ctx)
	}
	maySend := c.isScheduler() && len(c.errs) == 0

	var covered []string
	for _, group := range c.findShareGroups(ctx) {
		routes := c.findRoutes(group)
		for _, route := range routes {
			covered = append(covered, route.SourceTopic)

			// The scheduler's own check would repeat these problems in other words.
			hasAccess := c.checkRouteAccess(ctx, route)
			reachesGroup := c.checkRetryTopicIsRead(ctx, group, route)
			if maySend && hasAccess && reachesGroup {
				c.checkSending(ctx, route)
			}
		}
		if len(routes) > 0 {
			c.checkDeliveryLimit(ctx, routes[0])
		}
	}

	if len(covered) == 0 {
		c.addNote(c.retry.Key, "subscriptions, start offsets and delivery limits not checked, because the user sees no "+
			"share group whose jobs are retried (check again when the consumers run)")
	}
	c.checkTopicsWithoutGroup(ctx, covered)
}

func (c *retryChecker) findRoutes(group shareGroup) (routes []Route) {
	for _, topic := range group.topics() {
		route, hasRetry := c.retry.FindRoute(group.name, topic)
		isKnown := slices.ContainsFunc(routes, func(r Route) bool { return r.SourceTopic == route.SourceTopic })
		if hasRetry && !isKnown && !c.plan.IsDeadLetterTopic(topic) {
			routes = append(routes, route)
		}
	}
	return routes
}

// checkTopicsWithoutGroup checks what it can before the consumers have run. A visible DLQ topic shows that the user is
// meant for a source topic.
func (c *retryChecker) checkTopicsWithoutGroup(ctx context.Context, covered []string) {
	all, err := c.listTopics(ctx)
	if err != nil {
		c.addError(c.retry.Key, "topics: "+notices.Cause(err), "")
		return
	}

	for _, topic := range c.findSourceTopics(all) {
		route, hasRetry := c.retry.FindRoute(madeUpGroup, topic)
		if !hasRetry || slices.Contains(covered, topic) || strings.Contains(route.DLQTopic, madeUpGroup) {
			continue
		}
		if _, err := kafkaclient.Topic(ctx, c.client, route.DLQTopic); errors.Is(err, kerr.TopicAuthorizationFailed) {
			continue
		}
		if strings.Contains(route.Target, madeUpGroup) {
			route.Target = ""
		}
		c.checkRouteAccess(ctx, route)
	}
}

// checkRouteAccess checks the ACLs on the topics of a route. Its Target is empty if that is not known.
func (c *retryChecker) checkRouteAccess(ctx context.Context, route Route) (hasAccess bool) {
	scheduled := dlqname.Scheduled(route.DLQTopic)
	hasRetryTopic := route.Target != "" && route.Target != route.SourceTopic

	var needs []topicNeed
	if c.retry.IsProxy {
		needs = append(needs, topicNeed{
			role: roleProxy, topic: scheduled, operations: writing, creates: true, holdsDeadLetters: true,
		})
	}
	if c.retry.IsProxy && hasRetryTopic {
		needs = append(needs, topicNeed{role: roleProxy, topic: route.Target, operations: reading})
	}
	if c.isScheduler() {
		needs = append(needs,
			topicNeed{role: roleScheduler, topic: scheduled, operations: cutting},
			topicNeed{role: roleScheduler, topic: route.DLQTopic, operations: reading})
	}
	if c.isScheduler() && route.Target != "" {
		needs = append(needs, topicNeed{role: roleScheduler, topic: route.Target, operations: sending, creates: true})
	}

	hasAccess = true
	for _, need := range needs {
		hasAccess = c.checkTopicOnce(ctx, route.Key, need) && hasAccess
	}
	return hasAccess
}

func (c *retryChecker) checkSending(ctx context.Context, route Route) {
	jobs := fmt.Sprintf("the jobs of %s in %s", english.Named("group", route.Group), route.SourceTopic)
	switch problem, err := route.CheckSending(ctx); {
	case err != nil:
		c.addError(route.Key, jobs+" cannot be checked: "+notices.Cause(err), "")
	case problem != "":
		c.addError(route.Key, jobs+" are not retried: "+problem, "")
	}
}
