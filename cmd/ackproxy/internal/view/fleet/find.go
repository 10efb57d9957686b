package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/render"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// Stories returns the stories of a record from the audit topic, in one group or in all. If there are none, the error
// wraps render.ErrNothingKnown.
func Stories(
	ctx context.Context,
	topic *kafkalog.Topic,
	record source.Record,
	group string,
	warn source.Warn,
) ([]*story.Story, error) {
	search, err := Find(ctx, topic, record, group, warn)
	if err != nil {
		return nil, err
	}
	return search.Stories()
}

// Search is what the audit topic has about a record.
type Search struct {
	Findings render.Findings
	Found    *kafkalog.Found

	topic, group string
}

// Find searches the audit topic for a record, in one group or in all.
func Find(
	ctx context.Context,
	topic *kafkalog.Topic,
	record source.Record,
	group string,
	warn source.Warn,
) (*Search, error) {
	found, err := topic.Find(ctx, record, group)
	if err != nil {
		return nil, err
	}

	for _, note := range found.Notes {
		warn(note)
	}

	if found.Offline != "" {
		warn("events may be missing: " + found.Offline)
	}

	s := &Search{Findings: render.Findings{Record: record}, Found: found, topic: topic.Name, group: group}
	for _, line := range found.Lines {
		if e, err := story.Parse(line); err == nil {
			s.Findings.Events = append(s.Findings.Events, e)
		}
	}

	s.updateLogCoverage()
	stories, _ := s.Stories()
	if len(stories) > 0 && !slices.ContainsFunc(stories, func(s *story.Story) bool { return !s.State.Settled() }) {
		return s, nil
	}
	return s, s.ConfirmSilent(ctx)
}

// ConfirmSilent makes sure that the proxies which seem to be alive are, and reads their limits on deliveries. Find
// leaves that out for a settled record.
func (s *Search) ConfirmSilent(ctx context.Context) error {
	err := s.Found.ConfirmSilent(ctx)
	if err == nil {
		err = s.Found.ReadLimits(ctx)
	}
	s.updateLogCoverage()
	return err
}

func (s *Search) updateLogCoverage() {
	found := s.Found
	log := story.Log{
		End:           found.End,
		GroupStreams:  found.GroupStreams,
		HighestCounts: found.HighestCounts,
		Sink:          roster.TopicSinkPrefix,
		Gaps:          s.OfflineGaps(),
	}

	for _, id := range found.Streams {
		log.Streams = append(log.Streams, story.Stream{ID: id, From: found.Begin, To: found.End})
	}

	for _, silent := range found.Silent {
		if silent.Early {
			continue
		}
		log.Gaps = append(log.Gaps, gapForSilentProxy(silent))
		if len(silent.Groups) == 0 { // it may have joined any group in its last second
			for _, streams := range log.GroupStreams {
				streams[silent.Stream] = true
			}
		}
	}

	log.SetLimits(&found.Limits, s.Findings.Events, found.GoneStreams()...)
	s.Findings.Log = log
}

// Stories returns the stories. If there are none, the error wraps render.ErrNothingKnown.
func (s *Search) Stories() (stories []*story.Story, err error) {
	if s.Found.Streams == nil {
		reason := "the topic " + s.topic + " has no events about this partition."
		err = fmt.Errorf("%w about %s: %s", render.ErrNothingKnown, term.Visible(s.Findings.Record.String()), reason)
	} else {
		stories, err = s.Findings.Stories(s.group)
	}
	if err != nil && s.Found.Offline != "" {
		err = fmt.Errorf("%w about %s for now: %s",
			render.ErrNothingKnown, term.Visible(s.Findings.Record.String()), term.Visible(s.Found.Offline))
	}
	if silent := s.SilentProxyGaps(); err != nil && len(silent) > 0 {
		err = fmt.Errorf("%w The last events of proxies that have stopped logging are missing: %s",
			err, formatSilentProxies(silent))
	}

	return stories, err
}

// OfflineGaps returns the gap of the partitions that could not be read, if there are any.
func (s *Search) OfflineGaps() []coverage.Gap {
	if s.Found.Offline == "" {
		return nil
	}
	now := slices.MaxFunc([]time.Time{time.Now(), s.Found.End}, time.Time.Compare) // the local clock may be behind
	return []coverage.Gap{coverage.OfflineEvents(s.Found.Offline, now)}
}

// SilentProxyGaps returns the gaps of the silent proxies that can have had the record. The likeliest come first.
func (s *Search) SilentProxyGaps() (gaps []coverage.Gap) {
	silent := slices.DeleteFunc(slices.Clone(s.Found.Silent), func(p kafkalog.Silent) bool {
		return s.group != "" && len(p.Groups) > 0 && !slices.Contains(p.Groups, s.group)
	})
	rank := func(p kafkalog.Silent) int {
		switch {
		case p.NearRecord:
			return 0
		case len(p.Groups) > 0:
			return 1
		}
		return 2 // it is not known to have had any record
	}

	slices.SortFunc(silent, func(a, b kafkalog.Silent) int { return cmp.Or(rank(a)-rank(b), b.Heard.Compare(a.Heard)) })
	for _, p := range silent {
		gaps = append(gaps, gapForSilentProxy(p))
	}
	return gaps
}

func gapForSilentProxy(s kafkalog.Silent) coverage.Gap {
	return coverage.Silence(s.Stream, s.Heard, s.Groups)
}

// formatSilentProxies names the first silent proxies, and counts the others.
func formatSilentProxies(silent []coverage.Gap) string {
	const maxNames = 5
	var all []string
	for _, s := range silent[:min(len(silent), maxNames)] {
		all = append(all, fmt.Sprintf("%s (after %s)", term.Visible(s.Proxy), s.From.Local().Format(time.DateTime)))
	}
	if len(silent) > maxNames {
		all = append(all, "and "+english.Count(len(silent)-maxNames, "other"))
	}
	return strings.Join(all, ", ")
}
