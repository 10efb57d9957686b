package explain

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// isOpen reports whether the log expects another event of a record, or cannot tell whether its last delivery has ended.
func isOpen(s *story.Story) bool {
	return s.State == story.Acquired || s.State.Waiting() || s.MayBeGivenUp()
}

// checkStories corrects the state of a record with what its brokers say.
func (x *inquiry) checkStories(ctx context.Context, a *answer) {
	for _, s := range a.stories {
		switch {
		case x.source != nil && x.source.id == s.Record.TopicID:
			x.checkInTopic(ctx, a, s)
		case x.source == nil && !errors.Is(x.sourceErr, kerr.UnknownTopicOrPartition): // the brokers have not answered
		case isOpen(s) && (x.sourceNamed || x.hasGroup(ctx, s.Record.Group)):
			s.Result = story.Result{State: story.Unknown, Cause: story.TopicGone}
		}
	}
}

func (x *inquiry) checkInTopic(ctx context.Context, a *answer, s *story.Story) {
	if dependsOnLimit(s) || s.MayBeGivenUp() {
		s.SetLimit(int(x.source.config(ctx, s.Record.Group).Number(sharelag.DeliveryLimit)))
	}
	switch {
	case !s.State.Waiting() && !s.MayBeGivenUp():
	case x.source.hasDeleted(ctx, a.Record):
		s.Result = story.Result{State: story.Unknown, Cause: story.Deleted}
	case s.MayBeGivenUp() && x.wouldShowRedelivery(a, s):
		g := x.source.group(ctx, s.Record.Group, a.Partition)
		if g != nil && g.Started && (g.Start > a.Offset || g.Lag != nil && *g.Lag+g.Deleted == 0) {
			s.SetGivenUp()
		}
	}
}

// wouldShowRedelivery reports whether the logs are complete and new enough to have another delivery of a record, if it had one.
func (x *inquiry) wouldShowRedelivery(a *answer, s *story.Story) bool {
	current := x.topic != nil || time.Since(a.log.End) < time.Minute
	settling := time.Since(s.Events[len(s.Events)-1].At()) < story.Noticed
	oneProxy := x.in.Running != nil
	return current && !settling && !oneProxy && len(s.Lacks) == 0
}

// hasGroup reports whether the audit cluster has a share group. Then it is the cluster of that group's records, too.
func (x *inquiry) hasGroup(ctx context.Context, group string) bool {
	ctx, cancel := context.WithTimeout(ctx, firstContactTime)
	defer cancel()
	described, _ := kadm.NewClient(x.records.Client().Client).DescribeShareGroups(ctx, group) // without an answer, it is not known to
	found, listed := described[group]
	return listed && found.Err == nil
}
