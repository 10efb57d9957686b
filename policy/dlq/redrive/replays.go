package redrive

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// Replay says that a redrive has written a copy of a record to a topic.
type Replay struct {
	Topic     string
	TopicID   string // empty if the dead letter had none
	Partition int32
	Offset    int64
	Target    string
	Time      time.Time
	User      string // who has replayed or discarded the record, as the history claims; may be empty
	Edited    bool   // the copy has a corrected value

	// NoRecord, if it is positive, says instead that so many offsets from Offset on had no record to replay.
	NoRecord int64
	// DiscardedFor, if it is set, says instead that this group needs no replay of a record that failed at Time.
	DiscardedFor string
	Note         string // why it was discarded; may be empty
}

func newReplay(entry *history.Entry) Replay {
	replay := Replay{Topic: entry.Topic, TopicID: entry.TopicID, Partition: entry.Partition, Offset: entry.Offset}
	replay.User = entry.User
	switch entry.Kind {
	case history.Replayed:
		replay.Target = entry.Target
		replay.Edited = entry.EditChecksum != 0
		replay.Time = time.UnixMilli(entry.Value)
	case history.Discarded:
		replay.DiscardedFor = entry.Group
		replay.Note = entry.Note
		replay.Time = time.UnixMilli(entry.Value)
	case history.NoRecord:
		replay.NoRecord = entry.Value
	}
	return replay
}

// firstContactTimeout is short, because a reader of the audit log often cannot reach the cluster of the records.
const firstContactTimeout = 10 * time.Second

// ReadReplays calls each for every replay, discard and range without a record in the history. Only a replay has a
// Target. A cluster without the history topic has none. It is an error if the user may not read the history. warn is
// called with what is missing from the history.
func ReadReplays(ctx context.Context, opts []kgo.Opt, each func(Replay), warn func(string)) error {
	return readHistory(ctx, opts, func(entry *history.Entry) {
		replay := newReplay(entry)
		if entry.Kind == history.Replayed || replay.DiscardedFor != "" || replay.NoRecord > 0 {
			each(replay)
		}
	}, warn)
}

func readHistory(ctx context.Context, opts []kgo.Opt, each func(*history.Entry), warn func(string)) error {
	client, err := kafkaread.NewClient(opts)
	if err != nil {
		return err
	}
	defer client.Close()

	openCtx, cancel := failover.WithTimeout(ctx, firstContactTimeout)
	defer cancel()

	log, denied, err := openHistory(openCtx, client, "", warn)
	switch {
	case denied != nil:
		return fmt.Errorf("allow Read on the topic %s", history.Topic)
	case err != nil || !log.readable:
		return err
	}

	log.topic.SkipOffline()
	err = log.readToEnd(ctx, false, each)
	return cmp.Or(err, log.topic.Unread())
}
