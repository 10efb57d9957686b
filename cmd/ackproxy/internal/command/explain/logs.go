package explain

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// explanation is what the log has about one record.
type explanation struct {
	recordToExplain
	stories []*story.Story
	err     error // why there are none

	log         *story.Log
	gaps        []coverage.Gap // the likeliest to concern the record come first
	progress    *groupProgress // covers the groups without a story; nil if there are none
	undelivered []*story.Undelivered
}

// hasStory reports whether the record has a story in a group.
func (e *explanation) hasStory(group string) bool {
	return slices.ContainsFunc(e.stories, func(s *story.Story) bool { return s.Record.Group == group })
}

// dropStoriesOfOtherTopicIDs drops the stories from an earlier topic with the same name, if the record's topic is
// known.
func (e *explanation) dropStoriesOfOtherTopicIDs() {
	e.stories = slices.DeleteFunc(e.stories, func(s *story.Story) bool {
		return e.topicID != "" && s.Record.TopicID != e.topicID
	})
}

// groupsWithoutStory returns the groups that have events about the topic, but none about the record.
func (e *explanation) groupsWithoutStory(onlyGroup string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(e.log.GroupStreams)), func(group string) bool {
		return e.hasStory(group) || (onlyGroup != "" && group != onlyGroup)
	})
}

// topicLog explains records from the audit topic.
type topicLog struct {
	topic *kafkalog.Topic
	group string
	warn  source.Warn
}

func (l *topicLog) explainRecord(ctx context.Context, s recordToExplain) (*explanation, error) {
	search, err := fleet.Find(ctx, l.topic, s.Record, l.group, l.warn)
	if err != nil {
		return nil, err
	}

	a := &explanation{recordToExplain: s, log: &search.Findings.Log}
	a.stories, a.err = search.Stories()
	a.dropStoriesOfOtherTopicIDs()

	if groups := a.groupsWithoutStory(l.group); len(groups) > 0 {
		if err := search.ConfirmSilent(ctx); err != nil {
			return nil, err
		}
		a.progress = newGroupProgress([]recordToExplain{s}, func(group string) bool {
			return slices.Contains(groups, group)
		})
		if err := search.Found.Neighbours(ctx, groups, a.progress.addEvent); err != nil {
			return nil, err
		}
	}

	a.gaps = slices.Concat(search.OfflineGaps(), search.SilentProxyGaps(),
		sortGapsLatestFirst(story.ReportedGaps(search.Findings.Events, a.log.Sink)))
	return a, nil
}

// readFullStory returns the story of an offset from all its events, or nil. The events that show a group's progress are
// only a part of them.
func (l *topicLog) readFullStory(ctx context.Context, r story.Record, topic string) (*story.Story, error) {
	stories, err := fleet.Stories(ctx, l.topic, source.Record{
		Topic:     topic,
		Partition: r.Partition,
		Offset:    r.Offset,
	}, r.Group, l.warn)
	if err != nil && !errors.Is(err, render.ErrNothingKnown) {
		return nil, err
	}

	for _, s := range stories {
		if s.Record.TopicID == r.TopicID {
			return s, nil
		}
	}
	return nil, nil
}

func sortGapsLatestFirst(gaps []coverage.Gap) []coverage.Gap {
	slices.SortStableFunc(gaps, func(a, b coverage.Gap) int { return b.From.Compare(a.From) })
	return gaps
}

// explainFromLog reads the log once for all records, because standard input cannot be read again.
func explainFromLog(
	cmd *cobra.Command,
	in cli.LogInput,
	subjects []recordToExplain,
	group string,
) ([]*explanation, error) {
	log, err := in.Open(cmd)
	if err != nil {
		return nil, err
	}
	defer log.Close()

	results := make([]*explanation, len(subjects))
	errs := make([]error, len(subjects))
	damaged := make([]int, len(subjects))
	var damagedFiles []coverage.Gap // complete before the copies of the log end
	explainSubject := func(i int, src source.Source) {
		found, err := render.Find(src, subjects[i].Record)
		if err != nil {
			errs[i] = err
			return
		}
		if i > 0 { // a copy has only events
			found.Log.Gaps = append(found.Log.Gaps, damagedFiles...)
		}

		a := &explanation{
			recordToExplain: subjects[i],
			log:             &found.Log,
			gaps:            sortGapsLatestFirst(append(story.ReportedGaps(found.Events, ""), found.Log.Gaps...)),
		}

		a.stories, a.err = found.Stories(group)
		a.dropStoriesOfOtherTopicIDs()
		results[i] = a
		damaged[i] = found.Damaged
	}

	wanted := map[string]bool{}
	groups := newGroupProgress(subjects, func(group string) bool { return wanted[group] })
	first := teeSource{Source: log, damaged: &damagedFiles}
	if in.Running == nil && !canReadAgain(in) {
		first.retained = &retainedEvents{progress: groups}
	}

	var others sync.WaitGroup
	for i := 1; i < len(subjects); i++ {
		r, w := io.Pipe()
		first.copies = append(first.copies, w)
		others.Go(func() {
			defer r.Close()
			explainSubject(i, source.NewReader(r, nil))
		})
	}

	explainSubject(0, first)
	for _, w := range first.copies {
		w.Close()
	}

	others.Wait()
	source.ReportDamaged(log, slices.Max(damaged))
	if err := errors.Join(errs...); err != nil {
		return nil, cli.ReadFailed(err)
	}

	// Most records have a story in each group. Only the others are worth parsing all events of their partition.
	for _, a := range results {
		a.progress = groups
		for _, name := range a.groupsWithoutStory(group) {
			wanted[name] = true
		}
	}

	if len(wanted) == 0 {
		return results, nil
	}
	if first.retained != nil {
		first.retained.feedToProgress()
		return results, nil
	}

	again := openAgain(in)
	defer again.Close()

	return results, cli.ReadFailed(source.Each(again, func(b source.Batch) error {
		groups.addEvents(b.Lines)
		return nil
	}))
}

// openAgain prints no warnings, because the first pass has.
func openAgain(in cli.LogInput) source.Source {
	if in.Running != nil {
		return in.Running.Open(time.Time{}, func(string) {})
	}
	return source.Files(in.Files, nil, func(string) {})
}

func canReadAgain(in cli.LogInput) bool {
	return len(in.Files) > 0 && !slices.ContainsFunc(in.Files, func(name string) bool {
		info, err := os.Stat(name)
		return name == "-" || err != nil || !info.Mode().IsRegular()
	})
}

// retainedEvents has the first and the last events about the partitions, out of a log that cannot be read again.
type retainedEvents struct {
	progress            *groupProgress
	first, older, newer []byte
}

func (e *retainedEvents) retainMatching(lines []byte) {
	const partBytes = 8 << 20
	for line := range bytes.Lines(lines) {
		if _, ok := e.progress.matchEventTarget(line); !ok {
			continue
		}

		e.newer = append(e.newer, line...)
		switch {
		case len(e.newer) < partBytes:
		case e.first == nil:
			e.first = e.newer
			e.newer = nil
		default:
			e.older, e.newer = e.newer, e.older[:0]
		}
	}
}

func (e *retainedEvents) feedToProgress() {
	for _, lines := range [][]byte{e.first, e.older, e.newer} {
		e.progress.addEvents(lines)
	}
}

// teeSource is a Source that also writes its events to pipes, and may keep some.
type teeSource struct {
	source.Source
	copies   []*io.PipeWriter
	damaged  *[]coverage.Gap
	retained *retainedEvents // may be nil
}

func (t teeSource) Next() (source.Batch, error) {
	b, err := t.Source.Next()
	if b.Damaged != "" {
		*t.damaged = append(*t.damaged, coverage.DamagedFile(b.Damaged))
	}

	for _, w := range t.copies {
		if len(b.Lines) > 0 {
			w.Write(b.Lines) // a search that has ended reports its own error
		}
	}

	if t.retained != nil {
		t.retained.retainMatching(b.Lines)
	}
	return b, err
}
