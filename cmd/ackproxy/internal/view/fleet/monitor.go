package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	maxLastDeliveries = 100_000
	maxNotes          = 10 // per kind
	// staleAfter is the age of a status from which the follower counts as cut off. It waits for a broker then.
	staleAfter = 5 * time.Second
)

// monitor watches for what no proxy can report itself. It is safe for concurrent use.
type monitor struct {
	selected groupFilter

	mu                sync.Mutex
	skew              time.Duration // the brokers' clock minus ours, by the latest heartbeat
	runs              roster.Runs
	lastDeliveries    map[partitionKey]map[int64]lastDelivery // records on their last delivery
	lastDeliveryCount int
	eventCount        int64
	status            kafkalog.Status
	sweptAt           time.Time
	hasSeenHeartbeat  bool // a heartbeat of any proxy was seen, so the index can be read

	proxies  rosterCache
	recovery recovery

	statusAt     time.Time // when the status was set
	startProblem string    // why the topic has not been read yet
	impairedAt   time.Time // when the follower last could not read all of the topic
}

type partitionKey struct {
	group, topicID string
	index          int32
}

type lastDelivery struct {
	run           *roster.Run
	since         time.Time // by the brokers' clock
	topic         string
	deliveryCount int
}

func newMonitor() *monitor {
	return &monitor{lastDeliveries: map[partitionKey]map[int64]lastDelivery{}}
}

func (m *monitor) brokerNow() time.Time { return time.Now().Add(m.skew) }

// isProxyGone reports whether the proxy that wrote a stream has ended or fallen silent. eventAt is the time of one of
// its events.
func (m *monitor) isProxyGone(stream string, eventAt time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.runs.Find(stream)
	return r.HasEnded() || (m.hasSeenHeartbeat && m.isUnresponsive(r, eventAt))
}

// isUnresponsive is Run.IsUnresponsive, if the heartbeats could be read. After an outage of the topic, proxies need
// time to return.
func (m *monitor) isUnresponsive(r *roster.Run, eventAt time.Time) bool {
	return m.canDetectUnresponsive() && r.IsUnresponsive(m.statusAt.Add(m.skew), eventAt)
}

func (m *monitor) canDetectUnresponsive() bool {
	hasRecovered := m.recovery.since.IsZero() && m.statusAt.Sub(m.impairedAt) > audittopic.SilentAfter
	return hasRecovered && m.topicStatusLocked().Complete()
}

func (m *monitor) topicStatusLocked() kafkalog.Status {
	s := m.status
	s.Connected = s.Connected && time.Since(m.statusAt) < staleAfter
	return s
}

// topicStatus says how well the audit topic can be read.
func (m *monitor) topicStatus() kafkalog.Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.topicStatusLocked()
}

// servedGroups returns the sorted groups that the proxies are known to serve.
func (m *monitor) servedGroups() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []string
	for r := range m.runs.All() {
		all = append(all, r.KnownGroups()...)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), m.selected.excludesGroup)
}

func (m *monitor) setTopicStatus(s kafkalog.Status) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !s.Connected && m.statusAt.IsZero() { // no outage: the topic has never been read
		m.startProblem = s.Problem
		return
	}

	m.startProblem = ""
	if !m.statusAt.IsZero() && !m.topicStatusLocked().Complete() {
		m.impairedAt = time.Now()
	}

	m.updateRecovery(s)
	m.status = s
	m.statusAt = time.Now()
	if time.Since(m.sweptAt) < time.Minute {
		return
	}

	m.sweptAt = time.Now()
	m.runs.EvictStale(m.brokerNow())
	for p := range m.lastDeliveries {
		m.untrackLastDeliveries(p, 0, 1<<63-1, func(h lastDelivery) bool { return !m.runs.Has(h.run) })
	}
}

func (m *monitor) handleEvent(e *story.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.eventCount++
	if group := groupIfBrokerConfirmed(e); group != "" { // events of groups that are not selected do not get here
		m.runs.GetOrAdd(e.Stream.ID).AddGroup(group)
	}

	p := partitionKey{group: e.Target.Group, topicID: e.Target.TopicID, index: e.Target.Partition}
	own := func(h lastDelivery) bool { return h.run.Stream == e.Stream.ID }
	switch {
	case e.Control != nil:
		m.runs.AddLine(e.Line)
	case e.Type == event.TypeAcquire:
		for _, r := range e.Lease.Ranges {
			if r.Count > 1 {
				m.trackLastDeliveries(e, p, r)
			}
		}
	case e.Type == event.TypeAck && e.Verdict.State == "accepted":
		for _, r := range e.Ack.Asked {
			if r.Type != "renew" && !r.Superseded {
				m.untrackLastDeliveries(p, r.First, r.Last, own)
			}
		}
	default: // the proxy has seen the lease end, and reports that itself
		for _, r := range e.Lease.Ranges {
			m.untrackLastDeliveries(p, r.First, r.Last, own)
		}
	}
}

// groupIfBrokerConfirmed returns the group of an event, if that shows that the broker has confirmed it. A heartbeat
// names a group only some seconds after its first delivery, and never one that is idle or paused.
func groupIfBrokerConfirmed(e *story.Event) string {
	switch {
	case e.Type == event.TypeAcquire:
		return e.Target.Group
	case e.Control != nil && e.Control.Limit != nil:
		return e.Control.Limit.Group
	case e.Requests != nil && (e.Requests.ErrorCode == 0 || e.Requests.Confirmed):
		return e.Target.Group
	}
	return ""
}

func (m *monitor) trackLastDeliveries(e *story.Event, p partitionKey, r event.Delivery) {
	m.untrackLastDeliveries(p, r.First, r.Last, func(h lastDelivery) bool { return h.deliveryCount <= r.Count })
	if e.Lease.DeliveryLimit == 0 || r.Count < e.Lease.DeliveryLimit {
		return
	}

	for offset := r.First; 0 <= offset && offset <= r.Last && m.lastDeliveryCount < maxLastDeliveries; offset++ {
		if m.lastDeliveries[p] == nil {
			m.lastDeliveries[p] = map[int64]lastDelivery{}
		}

		if _, later := m.lastDeliveries[p][int64(offset)]; !later {
			m.lastDeliveries[p][int64(offset)] = lastDelivery{
				run:           m.runs.GetOrAdd(e.Stream.ID),
				since:         m.brokerNow(),
				topic:         cmp.Or(e.Target.Topic, p.topicID),
				deliveryCount: r.Count,
			}
			m.lastDeliveryCount++
		}
	}
}

func (m *monitor) untrackLastDeliveries(p partitionKey, first, last event.Offset, ended func(lastDelivery) bool) {
	held := m.lastDeliveries[p]
	before := len(held)
	maps.DeleteFunc(held, func(offset int64, h lastDelivery) bool {
		return int64(first) <= offset && offset <= int64(last) && ended(h)
	})
	m.lastDeliveryCount -= before - len(held)
	if before > 0 && len(held) == 0 {
		delete(m.lastDeliveries, p)
	}
}

// fleetSummary is the state of the fleet.
type fleetSummary struct {
	kafkalog.Status
	eventCount, alive, orphaned int64
	silent, orphans             []live.Note
	gaps                        []coverage.Gap
	runsErr                     error // why silent proxies may be missing
}

func (m *monitor) summarizeFleet() fleetSummary {
	m.mu.Lock()
	defer m.mu.Unlock()

	s, now := fleetSummary{
		Status:     m.topicStatusLocked(),
		eventCount: m.eventCount,
		runsErr:    m.runs.Err(),
	}, m.brokerNow()

	silent := func(r *roster.Run) bool { return m.isUnresponsive(r, time.Time{}) }
	if s.Offline != "" {
		s.gaps = append(s.gaps, coverage.OfflineEvents(s.Offline, now))
	}

	replicas := m.runs.Replicas()
	for r := range m.runs.All() {
		switch {
		case r.HasEnded() || r.LastHeartbeatAt.IsZero():
		case silent(r) && replicas.MayServe(r, m.selected.selectsGroup):
			gap := coverage.Silence(r.Stream, r.LastHeartbeatAt, replicas.Groups(r))
			// as in explain, it does not concern records with later events
			gap.To = r.LastHeartbeatAt.Add(audittopic.SilentAfter)
			s.gaps = append(s.gaps, gap)
			proxy := coverage.ProxyOf(r.Stream)
			writer := english.Named("Proxy", proxy)
			if coverage.IsOfPlugin(r.Stream) {
				writer = "The audit plugin of " + english.Named("proxy", proxy)
			}
			s.silent = append(s.silent, live.Note{
				Kind:  "proxy_silent",
				Proxy: proxy,
				Time:  r.LastHeartbeatAt.UnixMilli(),
				Text:  writer + " has stopped logging: it is gone, or cannot reach the audit topic",
			})
		case r.MayServe(m.selected.selectsGroup):
			s.alive++
		}
	}

	for p, held := range m.lastDeliveries {
		var orphans []int64
		for offset, h := range held {
			if !h.run.Stopped && (h.run.HasEnded() || silent(h.run)) {
				orphans = append(orphans, offset)
			}
		}
		if n := int64(len(orphans)); n > 0 {
			first := slices.Min(orphans)
			s.orphaned, s.orphans = s.orphaned+n, append(s.orphans, orphanedRecordsNote(p, first, n, held[first]))
		}
	}

	return s
}

func orphanedRecordsNote(p partitionKey, offset, records int64, h lastDelivery) live.Note {
	more := ""
	if records > 1 {
		more = fmt.Sprintf(" and %d more", records-1)
	}

	proxy := coverage.ProxyOf(h.run.Stream)
	return live.Note{
		Kind:      "last_delivery_orphaned",
		Proxy:     proxy,
		Time:      cmp.Or(h.run.LastHeartbeatAt, h.since).UnixMilli(),
		Group:     p.group,
		Topic:     h.topic,
		Partition: &p.index,
		Offset:    &offset,
		Records:   records,
		Text: fmt.Sprintf(
			"Record %s/%d/%d%s may be lost without a dead letter: the audit log of %s ends during the last allowed "+
				"delivery",
			h.topic, p.index, offset, more, english.Named("proxy", proxy)),
	}
}

func (m *monitor) problemNotes() (all []live.Note) {
	s := m.summarizeFleet()
	isOutage := m.topicOutage() != nil // it has a note of its own
	if !s.Connected && !isOutage {
		all = append(all, live.Note{
			Kind: "topic_unreadable",
			Text: "This page is not up to date: it is waiting for the audit topic",
		})
	}

	if s.runsErr != nil {
		all = append(all, live.Note{
			Kind: "topic_skipped",
			Text: "Silent proxies may not be noticed: " + s.runsErr.Error(),
		})
	}

	if isOutage { // the events that end these deliveries may not have been read
		s.orphans = nil
	}

	// A finding names a silent proxy at first. The alert about it lasts longer, and sends its reader to this page.
	covered := time.Now().Add(-live.FindingsWindow).UnixMilli()
	longSilent := slices.DeleteFunc(s.silent, func(n live.Note) bool { return n.Time >= covered })
	for _, notes := range [][]live.Note{s.orphans, longSilent} {
		slices.SortFunc(notes, func(a, b live.Note) int {
			return cmp.Or(cmp.Compare(b.Time, a.Time), cmp.Compare(a.Text, b.Text))
		})
		all = append(all, notes[:min(len(notes), maxNotes)]...)
		if len(notes) > maxNotes {
			all = append(all, live.Note{
				Kind: notes[0].Kind,
				Text: fmt.Sprintf("There are %d more like these", len(notes)-maxNotes),
			})
		}
	}

	for _, text := range s.Notes() {
		all = append(all, live.Note{Kind: "topic_skipped", Text: "Audit topic: " + text})
	}
	return all
}
