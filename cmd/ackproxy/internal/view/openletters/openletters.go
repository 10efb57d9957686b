// Package openletters counts the open dead letters in all clusters of a configuration, for report and live. Start with
// Counter.
package openletters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// maxNamedTopics limits the topics in a sentence.
const maxNamedTopics = 2

// Cluster is a cluster with dead letters, and the names of their topics.
type Cluster struct {
	kafkaclient.Cluster
	Schemes         []dlqname.Scheme
	ConfiguredLimit redrive.ConfiguredLimit // may be nil
	SourceTopics    wiring.SourceTopics
	// Schedules has a function for each policy. It reports whether a dead-letter topic has a scheduled one.
	Schedules []func(dlqTopic string) bool
}

// GroupTopic is a topic that a group reads.
type GroupTopic struct{ Group, Topic string }

// Result is what is known about open dead letters.
type Result struct {
	Counts []redrive.OpenCount `json:"counts"`
	// Problem says why dead letters are missing from Counts. It is empty if none is.
	Problem string `json:"problem,omitempty"`
	// Topics has the dead-letter topics that were found.
	Topics []string `json:"-"`
}

// Sum returns the total of the counts, and the time of the oldest open dead letter.
func (r *Result) Sum() (open int64, oldest time.Time) {
	for _, count := range r.Counts {
		open += count.Open
		oldest = earliest(oldest, count.Oldest)
	}
	return open, oldest
}

// SumUnconfirmed is Sum for the unconfirmed dead letters.
func (r *Result) SumUnconfirmed() (unconfirmed int64, oldest time.Time) {
	for _, count := range r.Counts {
		unconfirmed += count.Unconfirmed
		oldest = earliest(oldest, count.OldestUnconfirmed)
	}
	return unconfirmed, oldest
}

// SumScheduled returns the number of scheduled dead letters, and the first of their due times.
func (r *Result) SumScheduled() (scheduled int64, nextDue time.Time) {
	for _, count := range r.Counts {
		scheduled += count.Scheduled
		nextDue = earliest(nextDue, count.NextDue)
	}
	return scheduled, nextDue
}

func earliest(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// Counter follows some clusters. The caller must call Close.
type Counter struct {
	clusters []Cluster
	counters []*redrive.OpenCounter
}

// Limits bound one Count in each cluster, as in redrive.OpenCounter. The zero value has no limit.
type Limits struct {
	MaxLetters  int
	IdleTimeout time.Duration
}

// New connects to nothing yet. selectsGroup may be nil.
func New(clusters []Cluster, selectsGroup func(string) bool, limits Limits) (*Counter, error) {
	c := &Counter{clusters: clusters}
	for _, cluster := range clusters {
		options, err := cluster.Options("ackproxy-reader")
		if err != nil {
			return nil, fmt.Errorf("the cluster of the dead letters: %w", err)
		}
		c.counters = append(c.counters, &redrive.OpenCounter{
			Client:          options,
			SelectsGroup:    selectsGroup,
			ConfiguredLimit: cluster.ConfiguredLimit,
			MaxLetters:      limits.MaxLetters,
			IdleTimeout:     limits.IdleTimeout,
			IsDLQTopic: func(topic string) bool {
				return slices.ContainsFunc(cluster.Schemes, func(s dlqname.Scheme) bool { return s.Matches(topic) })
			},
		})
	}
	return c, nil
}

// Close closes the connections.
func (c *Counter) Close() {
	for _, counter := range c.counters {
		counter.Close()
	}
}

// Count reads what is new. known has the topics whose dead-letter topics the user should be able to see. If a
// cluster fails, the result has no count at all.
func (c *Counter) Count(ctx context.Context, known []GroupTopic) Result {
	result := Result{Counts: []redrive.OpenCount{}}
	sums := map[GroupTopic]redrive.OpenCount{}
	var denied []string
	for i, counter := range c.counters {
		counts, err := counter.Count(ctx, c.clusters[i].expectedTopics(known))
		if errors.Is(err, context.DeadlineExceeded) {
			return Result{Counts: result.Counts, Problem: "the brokers have not sent them, and their history, in time"}
		}
		if err != nil {
			return Result{Counts: result.Counts, Problem: err.Error()}
		}

		result.Topics = append(result.Topics, counts.Topics...)
		denied = append(denied, counts.Denied...)
		if counts.IsCut {
			result.Problem = "the dead letters are too many to read, or the brokers have stopped sending them"
		}
		for _, count := range counts.Counts {
			key := GroupTopic{Group: count.Group, Topic: count.Topic}
			count.Open += sums[key].Open
			count.Oldest = earliest(count.Oldest, sums[key].Oldest)
			count.Unconfirmed += sums[key].Unconfirmed
			count.OldestUnconfirmed = earliest(count.OldestUnconfirmed, sums[key].OldestUnconfirmed)
			count.Scheduled += sums[key].Scheduled
			count.NextDue = earliest(count.NextDue, sums[key].NextDue)
			count.AwaitingGroup += sums[key].AwaitingGroup
			sums[key] = count
		}
	}

	if slices.Sort(denied); len(denied) > 0 {
		result.Problem = "the user may not read " + english.NamedList("topic", slices.Compact(denied), maxNamedTopics) +
			" (ackproxy acls --role reader --read-dead-letters allows it)"
	}

	result.Counts = slices.AppendSeq(result.Counts, maps.Values(sums))
	slices.SortFunc(result.Counts, func(a, b redrive.OpenCount) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
	return result
}

func (c *Cluster) expectedTopics(known []GroupTopic) []string {
	var names []string
	for _, scheme := range c.Schemes {
		for _, k := range known {
			if k.Topic != "" && !scheme.Matches(k.Topic) { // by default, a dead letter gets no dead letter
				names = append(names, scheme.UsualTopics(k.Group, c.SourceTopics.Of(k.Group, k.Topic))...)
			}
		}
	}
	for _, name := range names {
		if slices.ContainsFunc(c.Schedules, func(hasScheduled func(string) bool) bool { return hasScheduled(name) }) {
			names = append(names, dlqname.Scheduled(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
