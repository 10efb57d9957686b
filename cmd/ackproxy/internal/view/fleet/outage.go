package fleet

import (
	"maps"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/live"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
)

const (
	// maxRecoveryTime is how long the proxies get to return after an outage. A proxy that has not is silent.
	maxRecoveryTime = time.Minute
	// A heartbeat follows the events of its proxy. The first one that is read may still be from before the outage.
	heartbeatsToRecover = 2
)

// recovery follows an outage of the audit topic until the page has caught up. Proxies keep their events on disk
// meanwhile, so a topic that can be read again still lacks them. The monitor's lock guards it.
type recovery struct {
	heardAt time.Time           // when the topic last responded
	since   time.Time           // heardAt at the start of the outage; zero if there is none
	awaited map[*roster.Run]int // how many more heartbeats each proxy must send

	reconnectedAt time.Time
}

// updateRecovery takes a status of the topic before the monitor stores it.
func (m *monitor) updateRecovery(next kafkalog.Status) {
	r := &m.recovery
	wasCutOff := !r.heardAt.IsZero() && !m.topicStatusLocked().Connected
	if wasCutOff && r.since.IsZero() {
		r.since = r.heardAt
	}
	if !next.Connected {
		return
	}

	if wasCutOff {
		r.awaited = map[*roster.Run]int{}
		for run := range m.runs.All() {
			if !run.LastHeartbeatAt.IsZero() && !run.IsUnresponsive(r.since.Add(m.skew), time.Time{}) {
				r.awaited[run] = heartbeatsToRecover
			}
		}
		r.reconnectedAt = time.Now()
	}

	r.heardAt = time.Now()
	maps.DeleteFunc(r.awaited, func(run *roster.Run, missing int) bool { return missing <= 0 || run.HasEnded() })
	hasCaughtUp := len(r.awaited) == 0 && next.Lag == 0
	if hasCaughtUp || time.Since(r.reconnectedAt) > maxRecoveryTime {
		*r = recovery{heardAt: r.heardAt}
	}
}

func (r *recovery) countHeartbeat(run *roster.Run) {
	if _, isAwaited := r.awaited[run]; isAwaited {
		r.awaited[run]--
	}
}

// topicOutage returns the outage of the audit topic, or nil. A topic that has never responded has none.
func (m *monitor) topicOutage() *live.Outage {
	m.mu.Lock()
	defer m.mu.Unlock()

	r := &m.recovery
	isConnected := m.topicStatusLocked().Connected
	if r.heardAt.IsZero() || (isConnected && r.since.IsZero()) {
		return nil
	}

	outage := &live.Outage{Source: "the audit topic", Since: r.since, IsCatchingUp: isConnected}
	if r.since.IsZero() {
		outage.Since = r.heardAt
	}
	return outage
}

// whyUnreached says why the audit topic has never been read, or returns "".
func (m *monitor) whyUnreached() string {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.startProblem == "" && m.statusAt.IsZero() && m.eventCount == 0 {
		return "the brokers have not sent the audit topic yet"
	}
	return m.startProblem
}

// brokersOutage returns the outage of the brokers that are asked for the lag, or nil.
func (w *lagWatcher) brokersOutage() *live.Outage {
	since := w.SilentSince()
	if since.IsZero() {
		return nil
	}
	return &live.Outage{Source: "the brokers", Since: since}
}
