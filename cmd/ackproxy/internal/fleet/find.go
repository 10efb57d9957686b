package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/render"
	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/auditlog/kafkalog"
	"github.com/ackproxy/ackproxy/internal/story"
)

// Stories returns the stories of a record from the audit topic, in one group or in all. If there are none, the error
// wraps render.ErrNothingKnown.
func Stories(ctx context.Context, topic *kafkalog.Topic, record auditlog.Record, group string, warn auditlog.Warn) ([]*story.Story, error) {
	found, err := topic.Find(ctx, record)
	if err != nil {
		return nil, err
	}
	for _, note := range found.Notes {
		warn(note)
	}
	f := render.Findings{Record: record, Log: story.Log{End: found.End, GroupStreams: found.GroupStreams, HighestCounts: found.HighestCounts, Sink: sinkPrefix}}
	for _, line := range found.Lines {
		if e, err := story.Parse(line); err == nil {
			f.Events = append(f.Events, e)
		}
	}
	for _, id := range found.Streams {
		f.Log.Streams = append(f.Log.Streams, story.Stream{ID: id, From: found.Begin, To: found.End})
	}
	if found.Streams == nil {
		return nil, fmt.Errorf("%w about %s: the topic %s has no lines about this partition", render.ErrNothingKnown, term.Visible(record.String()), topic.Name)
	}
	for _, s := range found.Silent {
		f.Log.Lacks = append(f.Log.Lacks, lackOf(s))
		for _, streams := range f.Log.GroupStreams {
			streams[s.Stream] = true // if it named no groups, it may have joined any in its last second
		}
	}
	stories, err := f.Stories(group)
	if err != nil && len(found.Silent) > 0 {
		err = fmt.Errorf("%w The last events of proxies that have fallen silent are missing: %s", err, latest(found.Silent))
	}
	return stories, err
}

// sinkPrefix begins the names of the sinks whose gaps count. The topic is left open, because a mirror has another name.
const sinkPrefix = "kafka:"

func lackOf(s kafkalog.Silent) story.Lack {
	proxy := story.ProxyOf(s.Stream)
	return story.Lack{What: "the last events of " + proxy + ", which has fallen silent", From: s.Heard, Proxy: proxy, Stream: s.Stream, Groups: s.Groups}
}

// latest names the proxies that fell silent last.
func latest(silent []kafkalog.Silent) string {
	const maxNames = 5
	slices.SortFunc(silent, func(a, b kafkalog.Silent) int { return b.Heard.Compare(a.Heard) })
	var names []string
	for _, s := range silent[:min(len(silent), maxNames)] {
		names = append(names, fmt.Sprintf("%s (after %s)", term.Visible(story.ProxyOf(s.Stream)), s.Heard.Local().Format(time.DateTime)))
	}
	if len(silent) > maxNames {
		names = append(names, fmt.Sprintf("and %d earlier ones", len(silent)-maxNames))
	}
	return strings.Join(names, ", ")
}
