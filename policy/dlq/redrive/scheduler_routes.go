package redrive

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/internal/util/username"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/pace"
)

// This file keeps the state of the routes that have scheduled dead letters.

const (
	// checkMaxAge is how soon a route notices another group. One whose dead letters are not due yet takes longer.
	checkMaxAge, idleCheckMaxAge = 15 * time.Second, 2 * time.Minute
	// idleRouteTime keeps the pace of a route through the time in which all its jobs run.
	idleRouteTime = 5 * time.Minute
)

type routeID struct {
	routeKey
	target string
}

func (r *Route) id() routeID {
	return routeID{dlqTopic: r.DLQTopic, group: r.Group, sourceTopic: r.SourceTopic, target: r.Target}
}

type activeRoute struct {
	Route
	queues map[*scheduledPartition]*dueQueue

	problem   string // from the latest check; it keeps all rounds back
	checkedAt time.Time

	pacer      *pace.Pacer // may be nil
	pacedTopic *targetTopic
	waitCause  string    // why its rounds are late
	resumeAt   time.Time // nothing is tried before
	usedAt     time.Time
	watchAt    time.Time // when to see whether the group has finished the latest batch; zero: it has
}

func (r *activeRoute) queueOf(partition *scheduledPartition) *dueQueue {
	if r.queues[partition] == nil {
		r.queues[partition] = new(dueQueue)
	}
	return r.queues[partition]
}

// nextDue returns zero for an empty route.
func (r *activeRoute) nextDue() (next time.Time) {
	for _, queue := range r.queues {
		if queue.len() > 0 {
			next = earlier(next, queue.nextDue())
		}
	}
	return next
}

func (r *activeRoute) isEmpty() bool { return r.nextDue().IsZero() }

func (r *activeRoute) nextSendAt() time.Time {
	if r.problem != "" {
		return r.checkedAt.Add(checkMaxAge)
	}
	return times.Later(r.nextDue(), r.resumeAt)
}

func (r *activeRoute) isDue() bool {
	return !r.isEmpty() && r.problem == "" && !time.Now().Before(r.nextSendAt())
}

func (r *activeRoute) needsCheck() bool {
	age := time.Since(r.checkedAt)
	isUrgent := r.problem != "" || time.Until(r.nextDue()) < checkMaxAge
	return !r.isEmpty() && (age >= idleCheckMaxAge || (isUrgent && age >= checkMaxAge))
}

// checkRoutes checks all routes when one needs it, because the questions about the groups are the same.
func (s *scheduler) checkRoutes(ctx context.Context) error {
	var routes []*activeRoute
	var topics []string
	isNeeded := false
	for _, route := range s.routes {
		if !route.isEmpty() {
			routes = append(routes, route)
			topics = append(topics, route.SourceTopic, route.Target)
			isNeeded = isNeeded || route.needsCheck()
		}
	}
	if !isNeeded {
		return nil
	}

	checker, err := newRouteChecker(ctx, s.client(), s.options.Client, s.run.catalog.partitionCounts, topics)
	if err != nil {
		return err
	}
	clear(s.run.targets)

	for _, route := range routes {
		creationProblem := s.createRetryTopic(ctx, route)
		problem, err := checker.findProblem(ctx, route.Route)
		if err != nil {
			s.log.warnOfFailure(ctx, "no retries are sent to "+route.Target, err)
			route.resumeAt = time.Now().Add(checkMaxAge)
		} else {
			route.problem = cmp.Or(creationProblem, problem)
		}
		route.checkedAt = time.Now()
	}
	return nil
}

func (s *scheduler) createRetryTopic(ctx context.Context, route *activeRoute) (problem string) {
	topicIDs := s.run.catalog.topicIDs
	if route.Target == route.SourceTopic || topicIDs[route.Target] != "" {
		return ""
	}
	if s.options.NewTopics == nil {
		return "the retry topic " + route.Target + " does not exist, or the scheduler may not see it"
	}
	if _, err := s.client().Describe(ctx, route.SourceTopic); err != nil { // or a forged dead letter would create topics
		return "the topic " + route.SourceTopic + " cannot be described: " + notices.Cause(err)
	}

	topic := kafkaclient.NewTopic{
		Name:       route.Target,
		Partitions: 1, // any number of members can share it
		Replicas:   s.options.NewTopics.Replicas,
		Settings:   []kafkaclient.Setting{{Key: "cleanup.policy", Values: []string{"delete"}, IsRequired: true}},
	}
	_, err := topic.Create(ctx, s.client().Client, false)
	if err == nil || errors.Is(err, kerr.TopicAlreadyExists) || isOutage(err) {
		return ""
	}
	return "the retry topic " + route.Target + " cannot be created: " + notices.Cause(err)
}

// saveObstacle tells the readers of the history why the dead letters of a route are open.
func (s *scheduler) saveObstacle(ctx context.Context, route *activeRoute) error {
	var now obstacle
	switch {
	case route.isEmpty():
	case route.problem != "":
		now = obstacle{cause: route.problem}
	case route.waitCause != "":
		now = obstacle{cause: route.waitCause, awaitsGroup: true}
	}
	now.cause = username.CleanText(now.cause, history.MaxNoteBytes)
	if now == s.run.catalog.schedule.obstacles[route.id().routeKey] {
		return nil
	}

	entry := history.Entry{
		Kind:   history.RoundsHeld,
		Topic:  route.SourceTopic,
		Target: route.DLQTopic,
		Group:  route.Group,
		Note:   now.cause,
	}
	event := s.log.Warn()
	text := "retries wait, because " + now.cause
	switch {
	case now.cause == "":
		event = s.log.Info()
		text = "retries no longer wait"
	case now.awaitsGroup:
		event = s.log.Info()
		entry.Value = history.AwaitsGroup
	}
	event.Str("group", route.Group).Str("topic", route.SourceTopic).Msg(text)
	return s.run.saveHistoryEntries(ctx, []history.Entry{entry})
}
