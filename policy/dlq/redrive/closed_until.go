package redrive

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// The history marks up to where each partition of a dead-letter topic is closed, so that a run with nothing to do reads
// almost nothing. The marks only save time: no result depends on them.

// recentEntries is how much of the history's end is searched first. Older marks are written again.
const recentEntries = 1000

// logPlace is an offset, with the leader epoch of the record that it was found by.
type logPlace struct {
	offset      int64
	leaderEpoch int32
}

// closedPrefixes has what a run knows about the closed beginning of each partition.
type closedPrefixes struct {
	marks      map[int32]logPlace
	areRecent  bool
	lastEpochs map[int32]int32 // of the last record that the run has read
	notes      []placedNote
}

// notedPrefix turns the kind of a note into the kind of its entry.
const notedPrefix = "noted_"

// placedNote is the note of an Accept. A mark takes the notes that it passes into the history, because a purge or a
// spool can write their dead letters again behind it.
type placedNote struct {
	partition int32
	offset    int64
	entry     history.Entry
}

func (p *closedPrefixes) addNote(note *deadLetter) {
	p.notes = append(p.notes, placedNote{
		partition: note.record.Partition,
		offset:    note.record.Offset,
		entry:     note.notedEntry(),
	})
}

func (dead *deadLetter) notedEntry() history.Entry {
	return history.Entry{
		Kind:      notedPrefix + dead.noteKind(),
		Topic:     strings.Clone(dead.source.Topic),
		TopicID:   dead.source.TopicID,
		Partition: dead.Partition,
		Offset:    dead.Offset,
		Target:    dead.dlqTopic,
		Group:     strings.Clone(dead.Group),
		Value:     dead.Time.UnixMilli(),
	}
}

// wantsClosedLetters reports whether the run may replay dead letters that are closed.
func (r *redriver) wantsClosedLetters() bool {
	return r.scope != "" || r.Filter.asksForReplayed() || r.Reread != "" ||
		slices.Contains(r.Include, IncludeDiscarded) || slices.Contains(r.Include, IncludeAccepted)
}

// skipClosedPrefixes moves the spans to the marked offsets.
func (r *redriver) skipClosedPrefixes(ctx context.Context, spans partitionSpans) error {
	spans = spans.ofTopic(r.Topic) // a scheduler cuts its topic instead
	if err := r.findMarks(ctx, spans.singleTopic()); err != nil {
		return err
	}
	r.dropTruncatedMarks(ctx)

	for at, s := range spans {
		s.start = max(s.start, min(r.closed.marks[at.partition].offset, s.end))
		s.next = s.start
	}
	return nil
}

// findMarks searches the history from its end. The marks of a topic are written together.
func (r *redriver) findMarks(ctx context.Context, topic *kafkaread.Topic) error {
	r.closed.marks = map[int32]logPlace{}
	if !r.history.readable {
		return nil
	}
	ends, err := r.client.Offsets(ctx, r.history.topic, kafkaread.StableEnd)
	if err != nil {
		return fmt.Errorf("topic %s: %w", history.Topic, err)
	}

	topicID := codec.UUID(topic.ID).String()
	end := ends[0]
	for size := int64(recentEntries + len(topic.Leaders)); end > 0 && len(r.closed.marks) == 0; size *= 4 {
		r.closed.areRecent = end == ends[0]
		first := max(end-size, 0)
		err := newReadCommittedCursor(r.client, r.history.topic, 0, first, end).Each(ctx, func(record *kgo.Record) error {
			entry, err := history.Parse(record)
			if err == nil && entry.Kind == history.ClosedUntil && entry.TopicID == topicID {
				epoch, _ := strconv.ParseInt(entry.LeaderEpoch, 10, 32)
				r.closed.marks[entry.Partition] = logPlace{offset: entry.Value, leaderEpoch: int32(epoch)}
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

// dropTruncatedMarks is for unclean leader elections, after which new dead letters can be before a marked offset.
func (r *redriver) dropTruncatedMarks(ctx context.Context) {
	var request kadm.OffsetForLeaderEpochRequest
	for partition, place := range r.closed.marks {
		if place.offset > 0 {
			request.Add(r.Topic, partition, place.leaderEpoch)
		}
	}
	if len(request) == 0 {
		return
	}

	ends, _ := kadm.NewClient(r.client.Client).OffsetForLeaderEpoch(ctx, request) // it has those that have responded
	for partition, place := range r.closed.marks {
		end, hasResponse := ends[r.Topic][partition]
		if place.offset > 0 && (!hasResponse || end.Err != nil || end.EndOffset < place.offset) {
			delete(r.closed.marks, partition)
		}
	}
}

// markClosedPrefixes follows a run that has read all dead letters behind the marks.
func (r *redriver) markClosedPrefixes(ctx context.Context, spans partitionSpans) error {
	spans = spans.ofTopic(r.Topic)
	places := map[int32]logPlace{}
	for at, s := range spans {
		places[at.partition] = r.closed.marks[at.partition]
		if epoch, hasRecords := r.closed.lastEpochs[at.partition]; hasRecords {
			places[at.partition] = logPlace{offset: s.end, leaderEpoch: epoch}
		}
	}
	for i := range r.letters {
		l := &r.letters[i]
		if l.isInScheduledTopic || l.place.offset >= places[l.partition].offset {
			continue
		}
		if l.isUnreadable {
			places[l.partition] = l.place
		} else if dead := r.catalog.judge(l.failure); !dead.isClosed() {
			places[l.partition] = l.place
		}
	}

	var entries []history.Entry
	for _, note := range r.closed.notes {
		if r.closed.marks[note.partition].offset <= note.offset && note.offset < places[note.partition].offset {
			entries = append(entries, note.entry)
		}
	}

	isKnown := r.closed.areRecent && len(r.closed.marks) > 0
	for partition, place := range places {
		isKnown = isKnown && place.offset == r.closed.marks[partition].offset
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
