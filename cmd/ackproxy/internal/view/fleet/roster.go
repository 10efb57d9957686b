package fleet

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// rosterCacheTTL is how long viewers share a roster. A large fleet takes a while to compare.
const rosterCacheTTL = 500 * time.Millisecond

// rosterCache is the part of a monitor for the table of proxies. The monitor's lock guards it.
type rosterCache struct {
	// skew is as in monitor, but only from heartbeats that were read as they came. If all proxies are gone, the last
	// heartbeat must not pass for the present.
	skew    time.Duration
	latest  roster.Roster
	builtAt time.Time
}

// handleIndexEntry takes the heartbeats and the statuses of the index.
func (m *monitor) handleIndexEntry(e audittopic.Entry, stored time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.runs.AddEntry(e, stored)
	if e.Kind == audittopic.KindHeartbeat {
		m.skew = time.Until(stored)
		m.hasSeenHeartbeat = true
		m.recovery.countHeartbeat(m.runs.Find(e.Stream))
	}
	if m.hasSeenHeartbeat && !m.statusAt.IsZero() && time.Since(m.statusAt) < staleAfter {
		m.proxies.skew = time.Until(stored)
	}
}

// cachedRoster returns the proxies. The caller must not change them.
func (m *monitor) cachedRoster() roster.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := &m.proxies
	if time.Since(p.builtAt) < rosterCacheTTL {
		return p.latest
	}

	now := time.Now().Add(p.skew)
	p.latest = m.runs.Roster(roster.View{
		Now:                  now,
		Since:                now.Add(-roster.DefaultRetention),
		Basis:                roster.FromHeartbeats,
		HeartbeatsIncomplete: !m.hasSeenHeartbeat || !m.canDetectUnresponsive(),
		SelectsGroup:         m.selected.selectsGroup,
	})

	p.builtAt = time.Now()
	if status := m.topicStatusLocked(); !status.Connected {
		p.latest.Unread = append(p.latest.Unread, "the audit topic, for which this page waits")
	} else if status.Offline != "" {
		p.latest.Unread = append(p.latest.Unread, status.Offline)
	}
	return p.latest
}
