package render

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// ErrNothingKnown means that a log has no story of a record.
var ErrNothingKnown = errors.New("nothing is known")

// Findings is what a log has about a record.
type Findings struct {
	Record  source.Record
	Events  []*story.Event
	Damaged int // lines that may be about the record, but cannot be parsed
	// Log has what the lines show about the log as a whole. If a source yields only some lines of its streams, replace
	// what is wrong for it, above all the Gaps: they are the holes in the numbers of the lines.
	Log story.Log
}

// Find searches a source to its end.
func Find(src source.Source, record source.Record) (*Findings, error) {
	search := source.NewSearch(record)
	if err := search.Read(src); err != nil {
		return nil, err
	}

	f := &Findings{
		Record: record,
		Log:    story.Log{HighestCounts: search.HighestCounts(), GroupStreams: search.GroupStreams()},
	}

	lines := search.Lines()
	for _, line := range lines {
		if e, err := story.Parse(line); err == nil {
			f.Events = append(f.Events, e)
		}
	}

	f.Damaged = len(lines) - len(f.Events)
	for _, s := range search.Streams() {
		f.Log.Streams = append(f.Log.Streams, story.Stream(s))
		if s.To.After(f.Log.End) {
			f.Log.End = s.To
		}
	}

	for _, line := range search.Unanswered() {
		if e, err := story.Parse(line); err == nil {
			f.Log.Unanswered = append(f.Log.Unanswered, e)
		}
	}

	f.Log.Gaps = search.Holes()
	for _, e := range f.Events {
		gap, last, ok := coverage.LostEnd(&e.Event)
		repeated := func(l coverage.Gap) bool {
			return l.What == gap.What && l.Stream == gap.Stream && l.To.Equal(gap.To)
		}
		if ok && !search.Has(gap.Stream, last) && !slices.ContainsFunc(f.Log.Gaps, repeated) {
			f.Log.Gaps = append(f.Log.Gaps, gap)
		}
	}

	f.Log.SetLimits(search.Limits(), f.Events)
	return f, nil
}

// Stories returns the record's stories in one group, or in all if group is empty. If there are none, the error wraps
// ErrNothingKnown and says where else to look.
func (f *Findings) Stories(group string) (chosen []*story.Story, err error) {
	var others []string
	for _, s := range story.Build(f.Record.Offset, f.Events, f.Log) {
		if group == "" || s.Record.Group == group {
			chosen = append(chosen, s)
		} else {
			others = append(others, english.Quote(s.Record.Group))
		}
	}

	nothing := fmt.Errorf("%w about %s", ErrNothingKnown, term.Visible(f.Record.String()))
	switch {
	case len(chosen) > 0:
		return chosen, nil
	case len(others) > 0:
		return nil, fmt.Errorf("%w in group %s; groups that received the record: %s. %s",
			nothing, english.Quote(group), strings.Join(others, ", "), DescribeCoverage(f.Log.Proxies()))
	case len(f.Log.Streams) == 0:
		return nil, fmt.Errorf("%w: the input has no audit log", nothing)
	}

	first := slices.MinFunc(f.Log.Streams, func(a, b story.Stream) int { return a.From.Compare(b.From) })
	return nil, fmt.Errorf("%w: the log covers %s to %s%s. %s", nothing, formatLocalTime(first.From),
		formatLocalTime(f.Log.End), f.latestGapClause(), DescribeCoverage(f.Log.Proxies()))
}

// latestGapClause names the latest gap that has ended, because all events of a record can be in one.
func (f *Findings) latestGapClause() string {
	all := slices.DeleteFunc(append(story.ReportedGaps(f.Events, f.Log.Sink), f.Log.Gaps...),
		func(gap coverage.Gap) bool { return gap.To.IsZero() })
	if len(all) == 0 {
		return ""
	}
	latest := slices.MaxFunc(all, func(a, b coverage.Gap) int { return a.To.Compare(b.To) })
	text := fmt.Sprintf(", but is missing %s (until %s)", term.Visible(latest.What), formatLocalTime(latest.To))
	if len(all) > 1 {
		text += fmt.Sprintf(", the latest of %d gaps", len(all))
	}
	return text
}

// DescribeCoverage says whose logs were read.
func DescribeCoverage(proxies []string) string {
	const maxNames = 5
	return fmt.Sprintf("Source: the audit %s of %s. Events from other proxies, if any, are not included.",
		english.OneOrMany(len(proxies), "log", "logs"), english.NamedList("proxy", proxies, maxNames))
}
