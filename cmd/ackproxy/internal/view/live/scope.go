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
	maxTopics  = 1 << 12 // per group
)

// groupFacts is what the events of a group show beyond single records.
type groupFacts struct {
	highestCount int
	streams      map[string]map[string]bool // by topic id
	unanswered   coverage.Unanswered
	failed       []failedRecord // the newest first
}

// getOrAddGroupFacts returns the facts of a group, and the streams that have served it with a topic.
func (m *model) getOrAddGroupFacts(t *event.Target) (*groupFacts, map[string]bool) {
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

// updateGroupFacts records what an event shows about the window's group.
func (w *partitionWindow) updateGroupFacts(e *story.Event) {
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

// storyScope returns what package story needs to judge the records of a window.
func (m *model) storyScope(w *partitionWindow) *story.Scope {
	return &story.Scope{
		Group:        w.group,
		End:          m.lastEventAt,
		HighestCount: w.facts.highestCount,
		Streams:      w.streams,
		Gaps:         m.allGaps,
		Unanswered:   w.facts.unanswered,
	}
}

// recordUnansweredFetches keeps the fetches of an event that may have taken records. A group without deliveries has
// none that wait.
func (m *model) recordUnansweredFetches(e *story.Event) {
	f, ok := coverage.UnansweredFetches(&e.Event)
	if !ok {
		return
	}
	if g, known := m.facts.Peek(f.Group); known {
		g.unanswered = g.unanswered.With(f)
	}
}

// applyControlEvent applies an event about the log itself.
func (m *model) applyControlEvent(e *story.Event) {
	c := e.Control
	if c == nil {
		return
	}

	gap, isFinding := coverage.Reported(&e.Event, m.sink)
	if isFinding {
		m.addGap(gap)
	}
	if c.Kind == event.KindStop {
		m.endedStreams.Add(e.Origin(), struct{}{})
	}

	for _, before := range c.Previous {
		if before.Ended == event.CutOff {
			m.endedStreams.Add(before.Stream, struct{}{})
		}
	}

	switch c.Kind {
	case event.KindGap:
		if isFinding {
			return
		}
		// Another sink than the one that the page reads has lost events.
		m.notes.addOrMerge(Note{
			Kind:   "audit_gap",
			Lost:   c.LostEvents(),
			Reason: cmp.Or(c.Reason, c.Sink, c.Kind),
			Groups: c.Groups,
			Proxy:  m.proxyNameIfSeveral(e.Proxy.Instance),
		}, e.At())
	case event.KindRules:
		m.storeRuleDescriptions(e.Line)
	case event.KindSkipped:
		m.recordMissedEvents()
	case event.KindChaosArmed:
		if len(m.chaos) < maxStreams {
			m.chaos[e.Stream.ID] = ChaosNote(c.Scenario, c.DryRun, e.At().Add(time.Duration(c.ForMs)*time.Millisecond))
		}
	case event.KindChaosOff, event.KindStop:
		delete(m.chaos, e.Stream.ID)
	}
}

// proxyNameIfSeveral returns the name of a proxy if there are several.
func (m *model) proxyNameIfSeveral(proxy string) string {
	if !m.hasSeveralProxies {
		return ""
	}
	return proxy
}

// chaosNotes returns a note for each scenario that the log shows as armed.
func (m *model) chaosNotes(now time.Time) (all []Note) {
	maps.DeleteFunc(m.chaos, func(_ string, n Note) bool { return n.Until < now.UnixMilli() })
	for _, stream := range slices.Sorted(maps.Keys(m.chaos)) {
		n := m.chaos[stream]
		n.Proxy = m.proxyNameIfSeveral(coverage.ProxyOf(stream))
		all = append(all, n)
	}
	return all[:min(len(all), maxNotes)]
}

// recordMissedEvents adds a gap for events that the page has not read.
func (m *model) recordMissedEvents() {
	m.addGap(coverage.Gap{To: m.lastEventAt.Std()})
}

// addGap remembers a gap. For the state of a record only its end matters, so it replaces an earlier one of its kind.
// If there are too many, the two oldest become one that concerns everybody.
func (m *model) addGap(gap coverage.Gap) {
	outside := m.allGaps[len(m.reportedGaps):]
	i := slices.IndexFunc(m.reportedGaps, func(o coverage.Gap) bool {
		return o.Stream == gap.Stream && o.Proxy == gap.Proxy && slices.Equal(o.Groups, gap.Groups)
	})
	switch {
	case i < 0:
		m.reportedGaps = append(m.reportedGaps, gap)
	case gap.To.After(m.reportedGaps[i].To):
		m.reportedGaps[i] = gap
	}

	if len(m.reportedGaps) > maxGaps {
		slices.SortFunc(m.reportedGaps, func(a, b coverage.Gap) int { return a.To.Compare(b.To) })
		m.reportedGaps = slices.Replace(m.reportedGaps, 0, 2, coverage.Gap{To: m.reportedGaps[1].To})
	}
	m.setExternalGaps(outside)
}

// setExternalGaps sets the gaps that no event reports.
func (m *model) setExternalGaps(outside []coverage.Gap) {
	m.allGaps = slices.Concat(m.reportedGaps, outside)
}
