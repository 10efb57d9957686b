package explain

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// findReplays adds to each story the topics to which a redrive has replayed the record, if the history can be read.
func (x *inquiry) findReplays(ctx context.Context, answers []*answer) {
	var unaccepted []*story.Story
	for _, a := range answers {
		for _, s := range a.stories {
			if s.State != story.Accepted && s.State != story.NoRecord {
				unaccepted = append(unaccepted, s)
			}
		}
	}

	// A reader may have Read on the history without any permission for the record's topic.
	brokersFailed := x.sourceErr != nil && !errors.Is(x.sourceErr, kerr.TopicAuthorizationFailed)
	if len(unaccepted) == 0 || x.records == nil || brokersFailed {
		return
	}
	opts, err := x.cluster.Options("ackproxy-reader")
	if err != nil {
		return
	}
	history, _ := cli.ReadReplays(ctx, opts, answers[0].Topic, x.warn) // without it, a story says nothing about replays

	for _, s := range unaccepted {
		r := s.Record
		partition := replays.Partition{Topic: r.Topic, TopicID: r.TopicID, Index: r.Partition}
		s.ReplayedTo, _ = history.Targets(partition, r.Offset, r.Offset, s.Events[0].At())
		s.IsDiscarded, _ = history.IsDiscarded(r.Group, partition, r.Offset, r.Offset, s.Events[0].At())
		s.ReplaysKnown = history != nil
	}
}
