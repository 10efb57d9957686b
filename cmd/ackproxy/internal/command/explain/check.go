package explain

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// isAwaitingOutcome reports whether the log expects another event of a record, or cannot tell whether its last delivery
// has ended.
func isAwaitingOutcome(s *story.Story) bool {
	return s.State == story.Acquired || s.State.Waiting() || s.MayBeArchived()
}

// needsBrokerCheck reports whether the brokers may know better than the log.
func needsBrokerCheck(s *story.Story) bool {
	return dependsOnAssumedDeliveryLimit(s) || !s.State.Settled()
}

// correctStoriesFromBrokers corrects the state of a record with what its brokers say.
func (e *explainer) correctStoriesFromBrokers(ctx context.Context, a *explanation) {
	for _, s := range a.stories {
		switch {
		case e.source != nil && e.source.id == s.Record.TopicID:
			e.correctStoryFromSourceTopic(ctx, a, s)
		case e.source == nil && !errors.Is(e.sourceErr, kerr.UnknownTopicOrPartition): // the brokers have not responded
		case a.Topic == s.Record.TopicID: // the brokers were asked for that as a name
		case isAwaitingOutcome(s) && (e.sourceNamed || e.clusterHasShareGroup(ctx, s.Record.Group)):
			s.Result = story.Result{State: story.Unknown, Cause: story.TopicGone}
		case e.source != nil && e.sourceNamed:
			e.warnOnce("a record's history is about an earlier topic with this name: the brokers' " +
				term.Visible(a.Topic) + " has another id")
		}
	}
}

func (e *explainer) correctStoryFromSourceTopic(ctx context.Context, a *explanation, s *story.Story) {
	if needsBrokerCheck(s) {
		s.SetLimit(int(e.source.groupConfig(ctx, s.Record.Group).Number(sharelag.DeliveryLimit)))
	}
	switch {
	case !s.State.Waiting() && !s.MayBeArchived():
	case e.source.hasDeleted(ctx, a.Record):
		s.Result = story.Result{State: story.Unknown, Cause: story.Deleted}
	case s.State.Waiting() && e.source.hasSettled(ctx, s.Record):
		s.Result = story.Result{State: story.Unknown, Cause: story.SettledUnseen}
	}
}

// hasSettled reports whether the brokers say that the group will not get a record again.
func (s *sourceTopic) hasSettled(ctx context.Context, r story.Record) bool {
	g := s.queryGroupState(ctx, r.Group, r.Partition)
	if g == nil || !g.Started {
		return false
	}
	return g.Start > r.Offset || (g.Lag != nil && *g.Lag+g.Deleted == 0)
}

// clusterHasShareGroup reports whether the audit cluster has a share group. Then it is the cluster of that group's
// records, too.
func (e *explainer) clusterHasShareGroup(ctx context.Context, group string) bool {
	ctx, cancel := failover.WithTimeout(ctx, firstContactTimeout)
	defer cancel()
	// without a response, the group counts as absent
	described, _ := kadm.NewClient(e.records.Client().Client).DescribeShareGroups(ctx, group)
	found, listed := described[group]
	return listed && found.Err == nil
}
