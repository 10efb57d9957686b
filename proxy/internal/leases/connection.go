package leases

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

// Connection holds the leases of one client connection, for all members that use it.
type Connection struct {
	tracker             *Tracker
	hasFetched          atomic.Bool // the client has sent a ShareFetch over it
	hasAbandonedRequest atomic.Bool // it has closed before the response to a request
	hasStalledBroker    atomic.Bool // that response was seconds late

	// mu guards the rest, and the members with their partitions and blobs.
	mu       sync.Mutex
	members  map[memberKey]*Member // members that hold something
	lastMark uint64                // counter; each call that marks partitions takes the next number
	lapses   []policy.Lapse        // reports to send when the lock is released
	ended    bool
	served   []*Member // members of other connections whose requests this one has carried; copied on each change
}

// memberKey identifies a member.
type memberKey struct{ group, id string }

// Connection starts tracking a connection. The caller must call End.
func (t *Tracker) Connection() *Connection { return &Connection{tracker: t} }

// unlockAndReportLapses releases the lock, then reports the leases that have lapsed. It must not call observers while
// it holds the lock.
func (c *Connection) unlockAndReportLapses() {
	lapses := c.lapses
	c.lapses = nil
	c.mu.Unlock()
	for i := range lapses {
		c.tracker.onLapse(&lapses[i])
	}
}

// yieldLockPeriodically releases the lock briefly after every 256 partitions, because a request may name a million of
// them.
func (c *Connection) yieldLockPeriodically(visited int) {
	if visited%256 == 0 {
		c.mu.Unlock()
		c.mu.Lock()
	}
}

// forEachPartition calls f for the leases of each partition, with the lock.
func (c *Connection) forEachPartition(f func(*partitionLeases)) {
	c.mu.Lock()
	defer c.unlockAndReportLapses()
	for _, m := range c.members {
		for _, leases := range m.partitions {
			f(leases)
		}
	}
}

// Member returns the state of a member. It returns nil if a name is null or too long to keep.
func (c *Connection) Member(group, member []byte) *Member {
	if group == nil || member == nil || len(group)+len(member) > maxMemberKeyBytes {
		return nil
	}
	key := memberKey{group: string(group), id: string(member)}
	c.mu.Lock()
	defer c.mu.Unlock()
	if m, ok := c.members[key]; ok {
		return m
	}
	return &Member{connection: c, memberKey: key} // it is added to members once it holds something
}

// Leases implements policy.Leases.
func (m *Member) Leases(each func(group string, partition policy.PartitionID, held policy.Acquisition) bool) {
	now := m.connection.tracker.now()
	more := true
	m.connection.forEachPartition(func(leases *partitionLeases) { more = more && leases.forEachLease(now, each) })
	for _, other := range m.connection.servedMembers() {
		other.connection.forEachPartition(func(leases *partitionLeases) {
			if more && leases.member.memberKey == other.memberKey {
				more = leases.forEachLease(now, each)
			}
		})
	}
}

// forEachLease calls call for each current lease, until call returns false. It returns false in that case.
func (leases *partitionLeases) forEachLease(
	now time.Time,
	call func(group string, partition policy.PartitionID, held policy.Acquisition) bool,
) (visitedAll bool) {
	for i := range leases.spans {
		if s := &leases.spans[i]; !s.isPastRetention(now) &&
			!call(leases.member.group, leases.partition, s.toAcquisition()) {
			return false
		}
	}
	return true
}

// allConnsLeases is one member with its leases over all connections.
type allConnsLeases struct {
	tracker *Tracker
	memberKey
}

// Everywhere returns what a member holds over all connections.
func (t *Tracker) Everywhere(group, member string) policy.MemberLeases {
	return allConnsLeases{tracker: t, memberKey: memberKey{group: group, id: member}}
}

// Everywhere implements policy.MemberLeases.
func (l allConnsLeases) Everywhere() policy.Leases { return l }

// LeftSession implements policy.MemberLeases. A share session belongs to one connection, so it is always zero.
func (allConnsLeases) LeftSession(policy.PartitionID) time.Time { return time.Time{} }

// Leases implements policy.Leases.
func (l allConnsLeases) Leases(each func(group string, partition policy.PartitionID, held policy.Acquisition) bool) {
	now := l.tracker.now()
	more := true
	for _, c := range l.tracker.connectionsOfMember(l.memberKey) {
		c.forEachPartition(func(leases *partitionLeases) {
			if more && leases.member.memberKey == l.memberKey {
				more = leases.forEachLease(now, each)
			}
		})
	}
}

// Everywhere returns what the member holds over all connections.
func (m *Member) Everywhere() policy.Leases {
	return allConnsLeases{tracker: m.connection.tracker, memberKey: m.memberKey}
}

// connectionsOfMember returns the connections over which a member holds something.
func (t *Tracker) connectionsOfMember(member memberKey) []*Connection {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.connections[member])
}

// updateConnIndex records whether the member holds anything over its connection. The caller holds the connection's
// lock.
func (m *Member) updateConnIndex(holdsLeases bool) {
	t := m.connection.tracker
	t.mu.Lock()
	defer t.mu.Unlock()

	list := slices.DeleteFunc(t.connections[m.memberKey], func(c *Connection) bool { return c == m.connection })
	if holdsLeases {
		list = append(list, m.connection)
	}

	t.connections[m.memberKey] = list
	if len(list) == 0 {
		delete(t.connections, m.memberKey)
	}
	t.changes.Add(1)
}

// End forgets everything that was delivered over the connection, because it is closed and brokers release what its
// members held. Observers get the reason.
//
// hasSessionElsewhere names the members whose share session lives on over another connection, and may be nil. Their
// leases stay until they are settled, or end otherwise. It is called with the connection's lock.
func (c *Connection) End(reason policy.LapseReason, hasSessionElsewhere func(principal, group, member string) bool) {
	c.forEachPartition(func(leases *partitionLeases) {
		if hasSessionElsewhere != nil && hasSessionElsewhere(leases.owner.name, leases.member.group, leases.member.id) {
			return
		}
		leases.recordMemberAbsence(reason != policy.ConnectionClosed)
		leases.markLapsed(reason, func(s *leaseSpan) bool { return !s.lapsed })
		leases.removeFromTracker()
	})

	c.mu.Lock()
	defer c.mu.Unlock()

	c.ended = true
	c.served = nil
}

// EndSession ends the leases that other connections of a client have delivered to a member before a time. At that time,
// the connection of its share session has closed.
func (t *Tracker) EndSession(group, member string, client *policy.Client, reason policy.LapseReason, at time.Time) {
	for _, m := range t.membersOfSameClient(memberKey{group: group, id: member}, client) {
		m.connection.mu.Lock()
		for _, leases := range m.registeredInstance().partitions {
			leases.recordMemberAbsence(true)
		}
		m.registeredInstance().releaseLeasesBefore(reason, at)
		m.connection.unlockAndReportLapses()
	}
}
