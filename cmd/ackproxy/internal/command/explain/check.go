package explain

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// isOpen reports whether the log expects another event of a record, or cannot tell whether its last delivery has ended.
func isOpen(s *story.Story) bool {
	return s.State == story.Acquired || s.State.Waiting() || s.MayBeGivenUp()
}

// needsBrokers reports whether the brokers may know better than the log.
func needsBrokers(s *story.Story) bool { return dependsOnLimit(s) || !s.State.Settled() }

// checkStories corrects the state of a record with what its brokers say.
func (x *inquiry) checkStories(ctx context.Context, a *answer) {
	for _, s := range a.stories {
		switch {
		case x.source != nil && x.source.id == s.Record.TopicID:
			x.checkInTopic(ctx, a, s)
		case x.source == nil && !errors.Is(x.sourceErr, kerr.UnknownTopicOrPartition): // the brokers have not responded
		case a.Topic == s.Record.TopicID: // the brokers were asked for that as a name
		case isOpen(s) && (x.sourceNamed || x.hasGroup(ctx, s.Record.Group)):
			s.Result = story.Result{State: story.Unknown, Cause: story.TopicGone}
		case x.source != nil && x.sourceNamed:
			x.warn("a record's history is about an earlier topic with this name: the brokers' " + term.Visible(a.Topic) + " has another id")
		}
	}
}

func (x *inquiry) checkInTopic(ctx context.Context, a *answer, s *story.Story) {
	if needsBrokers(s) {
		s.SetLimit(int(x.source.config(ctx, s.Record.Group).Number(sharelag.DeliveryLimit)))
	}
	switch {
	case !s.State.Waiting() && !s.MayBeGivenUp():
	case x.source.hasDeleted(ctx, a.Record):
		s.Result = story.Result{State: story.Unknown, Cause: story.Deleted}
	case s.State.Waiting() && x.source.hasSettled(ctx, s.Record):
		s.Result = story.Result{State: story.Unknown, Cause: story.SettledUnseen}
	}
}

// hasSettled reports whether the brokers say that the group will not get a record again.
func (s *sourceTopic) hasSettled(ctx context.Context, r story.Record) bool {
	g := s.group(ctx, r.Group, r.Partition)
	if g == nil || !g.Started {
		return false
	}
	return g.Start > r.Offset || g.Lag != nil && *g.Lag+g.Deleted == 0
}

// hasGroup reports whether the audit cluster has a share group. Then it is the cluster of that group's records, too.
func (x *inquiry) hasGroup(ctx context.Context, group string) bool {
	ctx, cancel := context.WithTimeout(ctx, firstContactTime)
	defer cancel()
	described, _ := kadm.NewClient(x.records.Client().Client).DescribeShareGroups(ctx, group) // without a response, the group counts as absent
	found, listed := described[group]
	return listed && found.Err == nil
}
