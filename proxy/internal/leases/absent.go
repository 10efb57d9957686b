package leases

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// A client library can close an idle connection while its application hangs. The leases end then, but the member stays in its
// group, and keeps its partitions. Only its heartbeats tell it from a member that has crashed.

const (
	maxAbsences = 1 << 10 // for each principal
	// sessionTimeout is the longest time between two heartbeats that brokers allow by default.
	sessionTimeout = time.Minute
	// minIdle keeps the late answer to a fetch that its client has given up from looking like a hang. That client may go on
	// through another replica of a gateway, and send only its heartbeats through this one.
	minIdle = 500 * time.Millisecond
)

// absence is a member whose connection has closed with unacknowledged records, and that has neither fetched since, nor
// acknowledged them all. It may still work on them.
type absence struct {
	topic     codec.UUID
	since     time.Time // the close, or its latest acknowledgement
	heartbeat time.Time // the latest; zero: none since
	clientID  string
	lost      lostRecords // the records that it has yet to acknowledge
	// excused: it is not known to hang, so its heartbeats do not count. The proxy or the broker has closed the connection, the
	// records may not have arrived, or it has acknowledged some.
	excused bool
}

// absenceTracker has the absent members, by principal. Its lock is taken last.
type absences struct {
	added atomic.Uint64 // counts the absences, so that a member looks for its own only if there is a new one
	any   atomic.Bool

	mu  sync.Mutex
	all map[string]map[name]absence
}

// recordMemberAbsence records the member as absent if its connection has closed with work outstanding in this partition.
func (h *holding) noteAbsence(cut bool) {
	t := h.member.connection.tracker
	now := t.now()
	what := absence{topic: h.partition.Topic, since: now}
	hangs := h.expired.After(h.member.heard)
	for i := range h.spans {
		if s := &h.spans[i]; !s.refused {
			what.lost.add(lostRange{h.partition, s.first, s.last})
			hangs = hangs || now.Sub(s.acquired) >= minIdle
		}
	}
	if !hangs && what.lost.isEmpty() {
		return
	}
	what.excused = cut || !hangs
	if h.client != nil {
		what.clientID = h.client.ClientID
	}
	t.absent.add(h.owner.name, h.member.name, what)
}

func (a *absences) add(principal string, member name, what absence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	members := a.all[principal]
	if members == nil {
		members = map[name]absence{}
		a.all[principal] = members
	}
	old, known := members[member]
	if !known && len(members) >= maxAbsences {
		return
	}
	lost := old.lost
	lost.add(what.lost.ranges...)
	lost.unlisted = lost.unlisted || what.lost.unlisted
	if known && (what.excused || !old.excused) {
		what = old
	}
	what.lost = lost
	members[member] = what
	a.added.Add(1)
	if !what.excused {
		a.any.Store(true)
	}
}

// NoteRequest notes that the member has sent a share request. Only one goroutine may call it for a Member.
func (m *Member) NoteRequest(principal string, r *policy.Request) {
	a := &m.connection.tracker.absent
	added := a.added.Load()
	if m.absencesSeen == added {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	found, known := a.all[principal][m.name]
	if known && r.Carrier != policy.ShareFetch && !r.ClosesSession() {
		found.lost.finish(r)
		if !found.lost.isEmpty() { // some clients acknowledge each record when its work is done
			found.since = m.connection.tracker.now()
			found.heartbeat = time.Time{}
			found.excused = true
			a.all[principal][m.name] = found
			return
		}
	}
	delete(a.all[principal], m.name)
	m.absencesSeen = added
}

// NeedsHeartbeats reports whether NoteHeartbeat can have an effect.
func (t *Tracker) NeedsHeartbeats() bool { return t.absent.any.Load() }

// NoteHeartbeat notes that a member is still in its group. It has an effect only for the principal that got the records.
func (t *Tracker) NoteHeartbeat(principal, group, member string) {
	a := &t.absent
	a.mu.Lock()
	defer a.mu.Unlock()
	if found, ok := a.all[principal][name{group, member}]; ok && !found.excused {
		found.heartbeat = t.now()
		a.all[principal][name{group, member}] = found
	}
}

// sweep forgets the members that have left their group.
func (a *absences) sweep(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	followed := false
	for principal, members := range a.all {
		maps.DeleteFunc(members, func(_ name, found absence) bool {
			hasLeft := now.Sub(found.since) > sessionTimeout && now.Sub(found.heartbeat) > sessionTimeout
			followed = followed || !hasLeft && !found.excused
			return hasLeft
		})
		if len(members) == 0 {
			delete(a.all, principal)
		}
	}
	a.any.Store(followed)
}

// ages returns an age for each absent member that has sent a heartbeat, by principal.
func (a *absences) ages(now time.Time) map[string][]Age {
	a.mu.Lock()
	defer a.mu.Unlock()
	ages := map[string][]Age{}
	for principal, members := range a.all {
		for member, found := range members {
			if !found.heartbeat.IsZero() {
				ages[principal] = append(ages[principal], Age{Group: member.group, TopicID: found.topic, Absent: now.Sub(found.since)})
			}
		}
	}
	return ages
}

// clientIDs returns the client ids of all absent members.
func (a *absences) clientIDs() map[name]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	ids := map[name]string{}
	for _, members := range a.all {
		for member, found := range members {
			ids[member] = found.clientID
		}
	}
	return ids
}
