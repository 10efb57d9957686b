package explain

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// explainUndeliveredGroups says for each group without a story why it has none, as far as the log or the brokers can
// tell.
func (e *explainer) explainUndeliveredGroups(ctx context.Context, a *explanation) error {
	topicID := a.topicID
	if len(a.stories) > 0 {
		topicID = a.stories[len(a.stories)-1].Record.TopicID
	}
	if topicID == "" && a.progress != nil {
		topicID = a.progress.latestTopicID(a.Partition)
	}

	source := e.openSourceIfNeeded(ctx, a)
	e.correctStoriesFromBrokers(ctx, a)
	switch {
	case source == nil:
	case topicID == "", len(a.stories) == 0 && e.sourceNamed:
		topicID = source.id
	case topicID != source.id: // the topic was created again, or the audit cluster has one with the same name
		source = nil
	}

	progress := map[string]*story.Progress{}
	if a.progress != nil {
		progress = a.progress.groupsInPartition(topicID, a.Partition)
	}

	groups := slices.Collect(maps.Keys(progress))
	if source != nil {
		explained := []string{}
		for _, s := range a.stories {
			explained = append(explained, s.Record.Group)
		}
		groups = append(groups, source.groupsInPartition(ctx, a.Partition, e.group, explained)...)
	}

	groups = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(groups))), a.hasStory)
	if len(groups) == 0 && len(a.stories) == 0 {
		groups = []string{e.group} // the partition alone may tell
	}
	if len(groups) == 0 {
		return nil
	}

	all := story.Undelivered{Record: story.Record{
		Topic:     a.Topic,
		TopicID:   topicID,
		Partition: a.Partition,
		Offset:    a.Offset,
	}, Log: a.log}

	if source != nil {
		var err error
		all.Source, err = source.queryPartitionState(ctx, a.Record)
		if err != nil {
			e.warnOnce("the brokers do not tell why the record was not delivered: " + err.Error())
			source = nil
		}
	}

	if reason := all.Reason(); reason == story.NoSuchOffset || (reason == story.NotARecord && len(a.stories) == 0) {
		a.undelivered = append(a.undelivered, &all)
		return nil
	}

	for _, group := range groups {
		u := all
		u.Record.Group = group
		u.Progress = progress[group]
		if source != nil && group != "" {
			u.Group = source.queryGroupState(ctx, group, a.Partition)
		}
		if err := e.addUndelivered(ctx, a, &u); err != nil {
			return err
		}
	}

	return nil
}

func (e *explainer) addUndelivered(ctx context.Context, a *explanation, u *story.Undelivered) (err error) {
	switch reason := u.Reason(); {
	case reason == "":
		return nil
	case reason == story.Passed && u.Source == nil && len(a.stories) == 0 && u.Progress.Lowest.Offset > a.Offset:
		// Most likely the record is just older than the log.
		if a.err != nil {
			sentence := fmt.Sprintf("The deliveries to group %s begin with offset %d.",
				english.Quote(u.Record.Group), u.Progress.Lowest.Offset)
			a.err = fmt.Errorf("%w %s", a.err, sentence)
		}
		return nil
	case reason == story.NoSuchGroup:
		others := slices.AppendSeq(e.source.groupsInPartition(ctx, a.Partition, "", nil), maps.Keys(a.log.GroupStreams))
		u.Others = slices.Compact(slices.Sorted(slices.Values(others)))
	case reason == story.NotReached || reason == story.NoMembers || reason == story.Paused:
		u.Oldest, err = e.findOldestUnsettledStory(ctx, a, u)
	}

	u.SetRelevantGaps(a.gaps)
	a.undelivered = append(a.undelivered, u)
	return err
}

// findOldestUnsettledStory returns the story of the record that the group is waiting for, or nil.
func (e *explainer) findOldestUnsettledStory(
	ctx context.Context,
	a *explanation,
	u *story.Undelivered,
) (*story.Story, error) {
	const maxSearches = 2 // each reads a few MB
	from := cmp.Or(u.Group, &story.SourceGroup{}).Start
	if e.topic == nil {
		return u.Progress.OldestUnsettled(from, *a.log), nil
	}

	for range maxSearches {
		r := u.Record
		if s := u.Progress.OldestUnsettled(from, *a.log); s != nil {
			r.Offset = s.Record.Offset
		} else if u.Group != nil && u.Progress.Started() && from == u.Group.Start {
			// its events may be older than those that were read
			r.Offset = from
		} else {
			break
		}

		s, err := e.topic.readFullStory(ctx, r, a.Topic)
		if err != nil || (s != nil && !s.State.Settled()) {
			return s, err
		}
		from = r.Offset + 1
	}

	return nil, nil
}
