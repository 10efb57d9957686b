package fleet

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

// rosterLife is how long viewers share a roster. A large fleet takes a while to compare.
const rosterLife = 500 * time.Millisecond

// fleetRoster is the part of a monitor for the table of proxies. The monitor's lock guards it.
type fleetRoster struct {
	// skew is as in monitor, but only from heartbeats that were read as they came. If all proxies are gone, the last heartbeat
	// must not pass for the present.
	skew   time.Duration
	latest roster.Roster
	made   time.Time
}

// entry takes the heartbeats and the statuses of the index.
func (m *monitor) entry(e audittopic.Entry, stored time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.runs.AddEntry(e, stored)
	if e.Kind == audittopic.KindHeartbeat {
		m.skew = time.Until(stored)
		m.beats = true
	}
	if m.beats && !m.reported.IsZero() && time.Since(m.reported) < staleAfter {
		m.proxies.skew = time.Until(stored)
	}
}

// roster returns the proxies. The caller must not change them.
func (m *monitor) roster() roster.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := &m.proxies
	if time.Since(p.made) < rosterLife {
		return p.latest
	}
	now := time.Now().Add(p.skew)
	p.latest = m.runs.Roster(roster.View{
		Now: now, Since: now.Add(-roster.DefaultRetention), Basis: roster.FromHeartbeats,
		HeartbeatsIncomplete: !m.beats || !m.hasListened(), SelectsGroup: m.selected.selects,
	})
	p.made = time.Now()
	if status := m.currentStatus(); !status.Connected {
		p.latest.Unread = append(p.latest.Unread, "the audit topic, for which this page waits")
	} else if status.Offline != "" {
		p.latest.Unread = append(p.latest.Unread, status.Offline)
	}
	return p.latest
}
