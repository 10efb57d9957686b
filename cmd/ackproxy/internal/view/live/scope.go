package live

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	maxGaps    = 256
	maxStreams = 1 << 14 // of a group and topic, and with armed chaos
	maxTopics  = 1 << 12 // of a group
)

// groupFacts is what the events of a group show beyond single records.
type groupFacts struct {
	highestCount int
	streams      map[string]map[string]bool // by topic id
	unanswered   coverage.Unanswered
}

// factsOf returns the facts of a group, and the streams that have served it with a topic.
func (m *model) factsOf(t *event.Target) (*groupFacts, map[string]bool) {
	g, ok := m.facts.Get(t.Group)
	if !ok || len(g.streams) >= maxTopics {
		g = &groupFacts{streams: map[string]map[string]bool{}}
		m.facts.Add(t.Group, g)
	}
	if g.streams[t.TopicID] == nil {
		g.streams[t.TopicID] = map[string]bool{}
	}
	return g, g.streams[t.TopicID]
}

// learn records what an event shows about the window's group.
func (w *window) learn(e *story.Event) {
	if len(w.streams) >= maxStreams { // those that still run come back with their next event
		clear(w.streams)
	}
	w.streams[e.Origin()] = true
	for _, ranges := range [...][]event.Delivery{e.Lease.Ranges, e.Ack.Delivery} {
		for i := range ranges {
			w.facts.highestCount = max(w.facts.highestCount, ranges[i].Count)
		}
	}
}

// scope returns what package story needs to judge the records of a window.
func (m *model) scope(w *window) *story.Scope {
	return &story.Scope{
		Group: w.group, End: m.end, HighestCount: w.facts.highestCount, Streams: w.streams, Gaps: m.lacks, Unanswered: w.facts.unanswered,
	}
}

// noteUnanswered keeps the fetches of an event that may have taken records. A group without deliveries has none that wait.
func (m *model) noteUnanswered(e *story.Event) {
	f, ok := coverage.UnansweredFetches(&e.Event)
	if !ok {
		return
	}
	if g, known := m.facts.Peek(f.Group); known {
		g.unanswered = g.unanswered.With(f)
	}
}

// control applies an event about the log itself.
func (m *model) control(e *story.Event) {
	c := e.Control
	if c == nil {
		return
	}
	gap, isFinding := coverage.Reported(&e.Event, m.sink)
	if isFinding {
		m.addGap(gap)
	}
	if c.Kind == event.KindStop {
		m.ended.Add(e.Origin(), struct{}{})
	}
	for _, before := range c.Previous {
		if before.Ended == event.CutOff {
			m.ended.Add(before.Stream, struct{}{})
		}
	}
	switch c.Kind {
	case event.KindGap:
		if isFinding {
			return
		}
		// Another sink than the one that the page reads has lost events.
		m.notes.add(Note{Kind: "audit_gap", Lost: c.LostEvents(), Reason: cmp.Or(c.Reason, c.Sink, c.Kind), Groups: c.Groups, Proxy: m.named(e.Proxy.Instance)}, e.At())
	case event.KindRules:
		m.describeRules(e.Line)
	case event.KindSkipped:
		m.miss()
	case event.KindChaosArmed:
		if len(m.chaos) < maxStreams {
			m.chaos[e.Stream.ID] = ChaosNote(c.Scenario, c.DryRun, e.At().Add(time.Duration(c.ForMs)*time.Millisecond))
		}
	case event.KindChaosOff, event.KindStop:
		delete(m.chaos, e.Stream.ID)
	}
}

// named returns the name of a proxy if there are several.
func (m *model) named(proxy string) string {
	if !m.fleet {
		return ""
	}
	return proxy
}

// chaosNotes returns a note for each scenario that the log shows as armed.
func (m *model) chaosNotes(now time.Time) (all []Note) {
	maps.DeleteFunc(m.chaos, func(_ string, n Note) bool { return n.Until < now.UnixMilli() })
	for _, stream := range slices.Sorted(maps.Keys(m.chaos)) {
		n := m.chaos[stream]
		n.Proxy = m.named(coverage.ProxyOf(stream))
		all = append(all, n)
	}
	return all[:min(len(all), maxNotes)]
}

// recordMissedEvents adds a gap for events that the page has not read.
func (m *model) miss() {
	m.addGap(coverage.Gap{To: m.end.Std()})
}

// addGap remembers a gap. For the state of a record only its end matters, so it replaces an earlier one of its kind.
// If there are too many, the two oldest become one that concerns everybody.
func (m *model) addGap(gap coverage.Gap) {
	outside := m.lacks[len(m.gaps):]
	i := slices.IndexFunc(m.gaps, func(o coverage.Gap) bool {
		return o.Stream == gap.Stream && o.Proxy == gap.Proxy && slices.Equal(o.Groups, gap.Groups)
	})
	switch {
	case i < 0:
		m.gaps = append(m.gaps, gap)
	case gap.To.After(m.gaps[i].To):
		m.gaps[i] = gap
	}
	if len(m.gaps) > maxGaps {
		slices.SortFunc(m.gaps, func(a, b coverage.Gap) int { return a.To.Compare(b.To) })
		m.gaps = slices.Replace(m.gaps, 0, 2, coverage.Gap{To: m.gaps[1].To})
	}
	m.setLacks(outside)
}

// setLacks sets the gaps that no event reports.
func (m *model) setLacks(outside []coverage.Gap) { m.lacks = slices.Concat(m.gaps, outside) }
