package explain

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// addCopies adds to each story of a replayed record where its copies are, and what has become of them. A story goes
// without what cannot be read.
func (e *explainer) addCopies(ctx context.Context, opts []kgo.Opt, stories []*story.Story) {
	var replays []redrive.Replay
	for _, s := range stories {
		replays = append(replays, replaysOf(s)...)
	}
	if len(replays) == 0 {
		return
	}

	copies, _ := redrive.FindCopies(ctx, opts, replays, e.warnOnce)
	for _, s := range stories {
		for _, replay := range replaysOf(s) {
			for _, c := range copies[replay] {
				record := source.Record{Topic: c.Topic, Partition: c.Partition, Offset: c.Offset}
				s.Copies = append(s.Copies, story.Copy{
					Topic: c.Topic, Partition: c.Partition, Offset: c.Offset, Story: e.findStoryOfCopy(ctx, s, record),
				})
			}
		}
	}
}

func replaysOf(s *story.Story) (replays []redrive.Replay) {
	r := s.Record
	for _, target := range s.ReplayedTo {
		replays = append(replays,
			redrive.Replay{Topic: r.Topic, TopicID: r.TopicID, Partition: r.Partition, Offset: r.Offset, Target: target})
	}
	return replays
}

// findStoryOfCopy returns the story in the original's group, or nil.
func (e *explainer) findStoryOfCopy(ctx context.Context, original *story.Story, record source.Record) *story.Story {
	stories, _ := e.readStories(ctx, record, original.Record.Group)
	stories = slices.DeleteFunc(stories, func(s *story.Story) bool {
		return record.Topic == original.Record.Topic && s.Record.TopicID != original.Record.TopicID
	})
	if len(stories) != 1 { // with several, topics of this name have come and gone
		return nil
	}
	return stories[0]
}

// readStories reads the log once more, unless it came through a pipe.
func (e *explainer) readStories(ctx context.Context, record source.Record, group string) ([]*story.Story, error) {
	if e.topic != nil {
		return fleet.Stories(ctx, e.topic.topic, record, group, e.warnOnce)
	}
	if e.in.Running == nil && !canReadAgain(e.in) {
		return nil, nil
	}

	log := openAgain(e.in)
	defer log.Close()
	found, err := render.Find(log, record)
	if err != nil {
		return nil, err
	}
	return found.Stories(group)
}
