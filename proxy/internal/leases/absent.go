package leases

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// A client library can close an idle connection while its application hangs. The leases end then, but the member stays
// in its group, and keeps its partitions. Only its heartbeats tell it from a member that has crashed.

const (
	maxAbsences = 1 << 10 // for each principal
	// sessionTimeout is the longest time between two heartbeats that brokers allow by default.
	sessionTimeout = time.Minute
	// minIdle keeps the late response to a fetch that its client has given up from looking like a hang. That client may
	// go on through another replica of a gateway, and send only its heartbeats through this one.
	minIdle = 500 * time.Millisecond
)

// absentMember is a member whose connection has closed with unacknowledged records, and that has neither fetched since,
// nor acknowledged them all. It may still work on them.
type absentMember struct {
	topic           codec.UUID
	since           time.Time // the close, or its latest acknowledgement
	lastHeartbeatAt time.Time // the latest; zero: none since
	clientID        string
	lost            lostRecords // the records that it has yet to acknowledge
	// excused: it is not known to hang, so its heartbeats do not count. The proxy or the broker has closed the
	// connection, the broker has not responded, the records may not have arrived, or it has acknowledged some.
	excused bool
}

// absentMemberTracker has the absent members, by principal. Its lock is taken last.
type absentMemberTracker struct {
	added           atomic.Uint64 // counts the absences, so that a member looks for its own only if there is a new one
	needsHeartbeats atomic.Bool

	mu          sync.Mutex
	byPrincipal map[string]map[memberKey]absentMember
}

// RecordAbandonedRequest records that the connection has closed before the response to a request. So it was not
// idle: the client has given up on its broker, and may go on through another replica of a gateway.
func (c *Connection) RecordAbandonedRequest() { c.hasAbandonedRequest.Store(true) }

// recordMemberAbsence records the member as absent if its connection has closed with work outstanding in this
// partition.
func (leases *partitionLeases) recordMemberAbsence(notClosedByClient bool) {
	t := leases.member.connection.tracker
	now := t.now()
	entry := absentMember{topic: leases.partition.Topic, since: now}
	hangs := leases.firstExpiredAt.After(leases.member.lastAckAt)
	for i := range leases.spans {
		if s := &leases.spans[i]; !s.refused {
			entry.lost.addRanges(lostRange{partition: leases.partition, first: s.first, last: s.last})
			// After a leader change, the member may have acknowledged in vain, and gone on through another replica.
			hangs = hangs || (!s.void && now.Sub(s.acquiredAt) >= minIdle)
		}
	}

	if !hangs && entry.lost.isEmpty() {
		return
	}

	entry.excused = notClosedByClient || !hangs || leases.member.connection.hasAbandonedRequest.Load()
	if leases.client != nil {
		entry.clientID = leases.client.ClientID
	}
	t.absent.addAbsence(leases.owner.name, leases.member.memberKey, entry)
}

func (a *absentMemberTracker) addAbsence(principal string, member memberKey, entry absentMember) {
	a.mu.Lock()
	defer a.mu.Unlock()

	members := a.byPrincipal[principal]
	if members == nil {
		members = map[memberKey]absentMember{}
		a.byPrincipal[principal] = members
	}

	old, known := members[member]
	if !known && len(members) >= maxAbsences {
		return
	}

	lost := old.lost
	lost.addRanges(entry.lost.ranges...)
	lost.unlisted = lost.unlisted || entry.lost.unlisted

	if known && (entry.excused || !old.excused) {
		entry = old
	}

	entry.lost = lost
	members[member] = entry
	a.added.Add(1)

	if !entry.excused {
		a.needsHeartbeats.Store(true)
	}
}

// RecordRequest records that the member has sent a share request. Only one goroutine may call it for a Member.
func (m *Member) RecordRequest(principal string, r *policy.Request) {
	a := &m.connection.tracker.absent
	added := a.added.Load()
	if m.absencesSeen == added {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	found, known := a.byPrincipal[principal][m.memberKey]
	if known && r.Carrier != policy.ShareFetch && !r.ClosesSession() {
		found.lost.removeAcknowledged(r)
		if !found.lost.isEmpty() { // some clients acknowledge each record when its work is done
			found.since = m.connection.tracker.now()
			found.lastHeartbeatAt = time.Time{}
			found.excused = true
			a.byPrincipal[principal][m.memberKey] = found
			return
		}
	}

	delete(a.byPrincipal[principal], m.memberKey)
	m.absencesSeen = added
}

// NeedsHeartbeats reports whether RecordHeartbeat can have an effect.
func (t *Tracker) NeedsHeartbeats() bool { return t.absent.needsHeartbeats.Load() }

// RecordHeartbeat records that a member is still in its group. It has an effect only for the principal that got the
// records.
func (t *Tracker) RecordHeartbeat(principal, group, member string) {
	a := &t.absent
	a.mu.Lock()
	defer a.mu.Unlock()
	if found, ok := a.byPrincipal[principal][memberKey{group: group, id: member}]; ok && !found.excused {
		found.lastHeartbeatAt = t.now()
		a.byPrincipal[principal][memberKey{group: group, id: member}] = found
	}
}

// dropDepartedMembers forgets the members that have left their group.
func (a *absentMemberTracker) dropDepartedMembers(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()

	followed := false
	for principal, members := range a.byPrincipal {
		maps.DeleteFunc(members, func(_ memberKey, found absentMember) bool {
			hasLeft := now.Sub(found.since) > sessionTimeout && now.Sub(found.lastHeartbeatAt) > sessionTimeout
			followed = followed || (!hasLeft && !found.excused)
			return hasLeft
		})
		if len(members) == 0 {
			delete(a.byPrincipal, principal)
		}
	}

	a.needsHeartbeats.Store(followed)
}

// agesByPrincipal returns an age for each absent member that has sent a heartbeat, by principal.
func (a *absentMemberTracker) agesByPrincipal(now time.Time) map[string][]Age {
	a.mu.Lock()
	defer a.mu.Unlock()

	ages := map[string][]Age{}
	for principal, members := range a.byPrincipal {
		for member, found := range members {
			if !found.lastHeartbeatAt.IsZero() {
				ages[principal] = append(ages[principal], Age{
					Group:   member.group,
					TopicID: found.topic,
					Absent:  now.Sub(found.since),
				})
			}
		}
	}

	return ages
}

// clientIDs returns the client ids of all absent members.
func (a *absentMemberTracker) clientIDs() map[memberKey]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	ids := map[memberKey]string{}
	for _, members := range a.byPrincipal {
		for member, found := range members {
			ids[member] = found.clientID
		}
	}
	return ids
}
