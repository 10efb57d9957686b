package redrive

import (
	"context"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"
)

// SchedulerUser is who the history names for the replays of rounds.
const SchedulerUser = "ackproxy-scheduler"

// Route is what the configuration says about the retries of a group and a topic.
type Route struct {
	DLQTopic      string
	Group         string
	SourceTopic   string
	Target        string   // the source topic, or a retry topic
	IgnoredGroups []string // that may get the copies too
}

// FindRoute returns the route for a record that has failed in a source topic or a retry topic.
type FindRoute func(group, topic, principal string) (route Route, hasRetry bool)

// NewTopics says how missing retry topics are created.
type NewTopics struct {
	Replicas int16 // 0: three, or one for each broker; -1: the brokers' default
}

// SchedulerOptions says which scheduled dead letters to send. dlq.Config.SchedulerOptions returns them.
type SchedulerOptions struct {
	Client []kgo.Opt
	// Name is shared by the schedulers of which one is elected.
	Name       string
	FindRoute  FindRoute
	IsDLQTopic func(topic string) bool
	// ShortestDelay is the least time between a failure and its round.
	ShortestDelay time.Duration
	NewTopics     *NewTopics // nil: no retry topic is created

	ConfiguredLimit ConfiguredLimit                              // may be nil
	IsPaused        func(ctx context.Context, group string) bool // may be nil
	Log             *zerolog.Logger                              // may be nil

	pollInterval time.Duration // for tests; 0: it follows from ShortestDelay
}
