package explain

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// addReplayHistory adds to each story the topics to which a redrive has replayed the record, if the history can be
// read.
func (e *explainer) addReplayHistory(ctx context.Context, results []*explanation) {
	var unaccepted []*story.Story
	for _, a := range results {
		for _, s := range a.stories {
			if s.State != story.Accepted && s.State != story.NoRecord {
				unaccepted = append(unaccepted, s)
			}
		}
	}

	// A reader may have Read on the history without any permission for the record's topic.
	brokersFailed := e.sourceErr != nil && !errors.Is(e.sourceErr, kerr.TopicAuthorizationFailed)
	if len(unaccepted) == 0 || e.records == nil || brokersFailed {
		return
	}

	opts, err := e.cluster.Options("ackproxy-reader")
	if err != nil {
		return
	}

	// without it, a story says nothing about replays
	history, _ := cli.ReadReplays(ctx, cli.WatchBrokers(e.cmd, opts), results[0].Topic, e.warnOnce)

	for _, s := range unaccepted {
		r := s.Record
		partition := replays.Partition{Topic: r.Topic, TopicID: r.TopicID, Index: r.Partition}
		s.ReplayedTo, _ = history.Targets(partition, r.Offset, r.Offset, s.Events[0].At())
		s.IsDiscarded, _ = history.IsDiscarded(r.Group, partition, r.Offset, r.Offset, s.Events[0].At())
		s.ReplayedBy = history.ReplayedBy(partition, r.Offset, s.ReplayedTo, s.Events[0].At())
		s.DiscardedBy = history.DiscardedBy(r.Group, partition, r.Offset, s.Events[0].At())
		s.DiscardNote = history.DiscardNote(r.Group, partition, r.Offset, s.Events[0].At())
		s.ReplaysKnown = history != nil
	}

	e.addCopies(ctx, opts, unaccepted)
	for _, s := range unaccepted {
		if s.ReplaysKnown {
			e.addJob(ctx, opts, s)
		}
	}
}
