package cli

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// ReadReplays reads from the redrive history which records of a topic were replayed. topic is a name, an id, or empty
// for all topics.
func ReadReplays(ctx context.Context, opts []kgo.Opt, topic string, warn func(string)) (*replays.History, error) {
	history := replays.New()
	err := redrive.ReadReplays(ctx, opts, func(r redrive.Replay) {
		if topic == "" || topic == r.Topic || topic == r.TopicID || r.TopicID == "" {
			partition := replays.Partition{Topic: r.Topic, TopicID: r.TopicID, Index: r.Partition}
			switch {
			case r.NoRecord > 0:
				history.AddNoRecord(partition, r.Offset, r.NoRecord)
			case r.DiscardedFor != "":
				history.AddDiscard(partition, r.Offset, r.DiscardedFor, r.Time, r.User, r.Note)
			default:
				history.Add(partition, r.Offset, r.Target, r.Time, r.User)
			}
		}
	}, warn)
	if err != nil {
		return nil, err
	}

	return history, nil
}
