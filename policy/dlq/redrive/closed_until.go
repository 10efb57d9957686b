package redrive

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// The history notes up to where each partition of a dead-letter topic is closed, so that a run with nothing to do reads
// almost nothing. The notes only save time: no result depends on them.

// recentEntries is how much of the history's end is searched first. Older notes are written again.
const recentEntries = 1000

// logPlace is an offset, with the leader epoch of the record that it was found by.
type logPlace struct {
	offset      int64
	leaderEpoch int32
}

// closedPrefixes has what a run knows about the closed beginning of each partition.
type closedPrefixes struct {
	noted      map[int32]logPlace
	areRecent  bool
	lastEpochs map[int32]int32 // of the last record that the run has read
}

// wantsClosedLetters reports whether the run may replay dead letters that are closed.
func (r *redriver) wantsClosedLetters() bool {
	return r.scope != "" || r.Filter.asksForReplayed() || r.Reread != "" ||
		slices.Contains(r.Include, IncludeDiscarded) || slices.Contains(r.Include, IncludeAccepted)
}

// skipClosedPrefixes moves the spans to the noted offsets.
func (r *redriver) skipClosedPrefixes(ctx context.Context, spans partitionSpans) error {
	if err := r.findNotes(ctx, spans.singleTopic()); err != nil {
		return err
	}
	r.dropTruncatedNotes(ctx)

	for at, s := range spans {
		s.start = max(s.start, min(r.closed.noted[at.partition].offset, s.end))
		s.next = s.start
	}
	return nil
}

// findNotes searches the history from its end. The notes of a topic are written together.
func (r *redriver) findNotes(ctx context.Context, topic *kafkaread.Topic) error {
	r.closed.noted = map[int32]logPlace{}
	if !r.history.readable {
		return nil
	}
	ends, err := r.client.Offsets(ctx, r.history.topic, kafkaread.StableEnd)
	if err != nil {
		return fmt.Errorf("topic %s: %w", history.Topic, err)
	}

	topicID := codec.UUID(topic.ID).String()
	end := ends[0]
	for size := int64(recentEntries + len(topic.Leaders)); end > 0 && len(r.closed.noted) == 0; size *= 4 {
		r.closed.areRecent = end == ends[0]
		first := max(end-size, 0)
		err := newReadCommittedCursor(r.client, r.history.topic, 0, first, end).Each(ctx, func(record *kgo.Record) error {
			entry, err := history.Parse(record)
			if err == nil && entry.Kind == history.ClosedUntil && entry.TopicID == topicID {
				epoch, _ := strconv.ParseInt(entry.LeaderEpoch, 10, 32)
				r.closed.noted[entry.Partition] = logPlace{offset: entry.Value, leaderEpoch: int32(epoch)}
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("read %s: %w", history.Topic, err)
		}
		end = first
	}
	return nil
}

// dropTruncatedNotes is for unclean leader elections, after which new dead letters can be before a noted offset.
func (r *redriver) dropTruncatedNotes(ctx context.Context) {
	var request kadm.OffsetForLeaderEpochRequest
	for partition, place := range r.closed.noted {
		if place.offset > 0 {
			request.Add(r.Topic, partition, place.leaderEpoch)
		}
	}
	if len(request) == 0 {
		return
	}

	ends, _ := kadm.NewClient(r.client.Client).OffsetForLeaderEpoch(ctx, request) // it has those that have responded
	for partition, place := range r.closed.noted {
		end, hasResponse := ends[r.Topic][partition]
		if place.offset > 0 && (!hasResponse || end.Err != nil || end.EndOffset < place.offset) {
			delete(r.closed.noted, partition)
		}
	}
}

// noteClosedPrefixes follows a run that has read all dead letters behind the notes.
func (r *redriver) noteClosedPrefixes(ctx context.Context, spans partitionSpans) error {
	places := map[int32]logPlace{}
	for at, s := range spans {
		places[at.partition] = r.closed.noted[at.partition]
		if epoch, hasRecords := r.closed.lastEpochs[at.partition]; hasRecords {
			places[at.partition] = logPlace{offset: s.end, leaderEpoch: epoch}
		}
	}
	for i := range r.letters {
		l := &r.letters[i]
		if l.place.offset >= places[l.partition].offset {
			continue
		}
		if l.isUnreadable {
			places[l.partition] = l.place
		} else if dead := r.catalog.judge(l.failure); !dead.isClosed() {
			places[l.partition] = l.place
		}
	}

	var entries []history.Entry
	isKnown := r.closed.areRecent && len(r.closed.noted) > 0
	for partition, place := range places {
		isKnown = isKnown && place.offset == r.closed.noted[partition].offset
		entries = append(entries, history.Entry{
			Kind:        history.ClosedUntil,
			Topic:       r.Topic,
			TopicID:     codec.UUID(spans.singleTopic().ID).String(),
			Partition:   partition,
			Value:       place.offset,
			LeaderEpoch: strconv.Itoa(int(place.leaderEpoch)),
		})
	}
	if isKnown {
		return nil
	}
	return r.saveHistoryEntries(ctx, entries)
}
